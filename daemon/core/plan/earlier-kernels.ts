/**
 * The self-test digests of versions whose lockfiles have a single digest for all kernels.
 *
 *   that digest ──▶ earlierKernels ──▶ Digests, as a later lockfile would have them
 */

import type { Digests } from '../../../proto/self-tests.ts';

/** Of 0.1.0, commit 3ed4e69. */
export const releasedTypes: Digests = {
  F32: '0ccbf0d6cf70bf183a5e7a3d0aeb03d85146778778ad33dda48ec893b491c337',
  F16: 'a5857970ba01a95a3cfe2b838c33f480a9d7e0785edbd8e42255eee6a0a41745',
  BF16: '56501d6d8dfa878bba1860a9537364f5d2f82f755104d2d8ff57197885071334',
  Q4_0: 'f7fb08fc222b05bbd2d8af5e990eea178902dd351a346d4206123a8663ef84ac',
  Q4_1: '4e6057cf9ea64f38af4f0ab3607e4cfd0d2b9e07be52514a041665ca9c3e2ed2',
  Q5_0: 'e02c15a734fc4d6118b9037e6ffff53b770052279b5b8fe21aa0341b68273bd7',
  Q5_1: '424f2979dad5773ebf3b653951d14585bd0ccd771bb97c01ab672de804a07516',
  Q8_0: 'cdd5e51da448121acab4ebb8f899ad38d0e522fb6506f946c2af07c59a759306',
  Q2_K: '4952a87fed019d133c6075417593aa977c03d5e185c63260b2aa80041928337a',
  Q3_K: 'bc7166be20f482a541d823a64287bf24808b163f50620729d6a432941dcbd648',
  Q4_K: 'b4054736af232c581d03311bdbec393fe08f8c27a40e81573bda10e05f716827',
  Q5_K: '39148a8c95757d95255a01fd9df01acb8025a8dccc0899b0bc2aba1ff0f387fb',
  Q6_K: '350c6cb49c1a48b1c28273e76e49882234b36150ccb8e708ec27d84a9c82e7f0',
  IQ2_XXS: 'd1e838dc2dd76bbe0b8591bf451790fd42f450a6f15835607bacea60e697758b',
  IQ2_XS: '10e6a3e3552d9a0fe0875a512741327381e9ac480cf48ad930c3c75d11e4dfe7',
  IQ3_XXS: '18425ac4d313e21e844e89728ae4396869d203d0d09109c2fa4ed34ea876de48',
  IQ1_S: '37bb0e13ade1d6879bc69d1fb209ebdae80b19b68d4aad1c67583471cf5fb17b',
  IQ4_NL: 'bd6c313cd2aeb87596e8021f1234a55f609fb79abac9248a8b77846de3592f3b',
  IQ3_S: '74c3b6a60657baa9521ffa6bdc098a6a92511fabe5d18da472ff06bf3dd4cda3',
  IQ2_S: '05f165483a458de0a3869fc41cc2722852a184ca34a0ed05a04f1315bc46a939',
  IQ4_XS: '6d1b028d3ceb9961b89d425927facb17ac3b7036fb2ee3e235974d9e431c797a',
  IQ1_M: 'fb08700c4674c117a938d29ae1d53a25473740e2c230edbfc64d20fbb08bb6ad',
  TQ1_0: 'ada9eaf0dc462adb10f72758f0ed59b506494fd3a345edd23ac607c98389a6dc',
  TQ2_0: 'c04bbec301595b837aadc3accba36fa935accaf754c4036a74a46e129e44bd91',
  MXFP4: '7c0800e5ed9a2da064b08d418a936a6771fd5e357ba39f42f4facaad3a2af47c',
  NVFP4: '549a5729dc3e9119407e7096cfeb3de79104f7993c1cbcbcf0f687ad63a0bd8d',
  Q1_0: '6d5d1fa632d2ec44ea9c30d1b0f0c68f8b42edc7db6b4bb9b7fc3274654444d1',
  Q2_0: 'a59cfdd0735eea280b7c330ed94abf3e3a47cc6a350725db9a44cf6f47b89a1a',
};

/** The same; without silu, as the one family that it measured does not use it. */
export const releasedOperations: Digests = {
  exp: 'f95cd642290d0eb4b48bc8c767cb0c979af72a4fb2cac33ff655f1fc4b362a64',
  gelu: 'b8b1320e29356ddb5e86012737ea5119ddc3f94684886b81e95cf3ce34025f74',
  norm: '835e27a6d702b46efe80651615cbee840c3c10a5b30b9644fcfbc34f7ad40900',
  rotate: '3102e1634e8e1b5c8004acdaac881c816817dd3e3a2c6e4497044086dd2893ff',
  attention: '23ba8d9e5b41e895fcb5331e3da852e8270e59ca459ac45ad1c9d08134fd9d88',
  route: '4d91d674204b3febc2ac2d788dd8d34a233411baea1e890e10ff57b38596f957',
  elements: '73350e2949af63049186c793f4356d22fece7ff5b295ff60f9718541ae52e30f',
  squares: '04ec7af134f0e9c16549231068cf8ad30a55588c2dcda8ff4aa84dff0e628cd2',
  'log-sum': '2c4871144c5f51ece5104df879dc9da8d448da5d69a7b38c87dbcc7efbd71d0f',
  'product F32': '3adf55e61be8e45e5dbb7d1a55b529bde4b0f15125fe112eb0f21c26f4a4e0f6',
  'product F16': 'cf0ed6047c81961a5597cf55c2645224094057cb904d592a93d57bf3050b11a0',
  'product BF16': '9907f75c0cf179f58394d49ca1b5229c56e2248c5ed7a43cc0d092cc652651df',
};

/** By contracts.quantizers and contracts.measuring.selfTest. */
export const earlierKernels: ReadonlyMap<string, Digests> = new Map([
  ['4e40810b18f4d2ca1c98a9c7b9cc20cdfea027b59cb777759448d827f9979f09', releasedTypes],
  ['3ee8cb971dd35aed6a7048ab616533bb34edbbf661894d7c0a847e8f28d3ad92', releasedOperations],
]);
