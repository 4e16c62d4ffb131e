/** Finds the network interfaces that lead to other machines, and not to containers or virtual machines. */

import type { NetworkInterfaceInfo } from 'node:os';

export type Interfaces = NodeJS.Dict<NetworkInterfaceInfo[]>;

const VIRTUAL = [
  /^(docker|br-|veth|virbr|vmnet|lxc|cni|flannel|podman)/,
  // On macOS, bridge0 is Thunderbolt, and virtual machines start at bridge100.
  /^bridge1\d\d$/,
  // Other vEthernet adapters are external switches of Hyper-V, which replace the real adapter.
  /^(vEthernet \((WSL|Default Switch|nat\)|Docker)|VirtualBox Host-Only|VMware Network Adapter)/,
];

export function listLanAddresses(interfaces: Interfaces): string[] {
  return Object.entries(interfaces)
    .filter(([name]) => !VIRTUAL.some((pattern) => pattern.test(name)))
    .flatMap(([, entries = []]) => entries)
    .filter(({ internal }) => !internal)
    .map(({ address }) => address);
}

/** The address of the likeliest home or office network. */
export function chooseMulticastAddress(interfaces: Interfaces): string | undefined {
  const addresses = listLanAddresses(interfaces);
  const prefixes = ['192.168.', '10.', '172.'];
  return prefixes.flatMap((prefix) => addresses.filter((address) => address.startsWith(prefix)))[0];
}
