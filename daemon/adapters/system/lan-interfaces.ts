/** Finds the network interfaces that lead to other machines, and not to containers or virtual machines. */

import type { NetworkInterfaceInfo } from 'node:os';

export type Interfaces = NodeJS.Dict<NetworkInterfaceInfo[]>;

const VIRTUAL = [
  /^(docker|br-|veth|virbr|vmnet|vboxnet|lxc|cni|flannel|podman)/,
  // On macOS, bridge0 is Thunderbolt, and virtual machines start at bridge100.
  /^bridge1\d\d$/,
  // Other vEthernet adapters are external switches of Hyper-V, which replace the real adapter.
  /^(vEthernet \((WSL|Default Switch|nat\)|Docker)|VirtualBox Host-Only|VMware Network Adapter)/,
];
// Windows may call VirtualBox's host-only adapter "Ethernet 2".
const VIRTUALBOX_MAC = /^0a:00:27:/i;

/**
 * The ranges of home and office networks, the likeliest first. A machine with the address 192.168.x.1 usually runs
 * that network itself, for virtual machines or a hotspot.
 */
export const LAN_RANGES: readonly RegExp[] = [
  /^192\.168\.\d+\.(?!1$)/,
  /^10\./,
  /^172\./,
  /^192\.168\./,
];

export function listLanAddresses(interfaces: Interfaces): string[] {
  return Object.entries(interfaces)
    .filter(([name]) => !VIRTUAL.some((pattern) => pattern.test(name)))
    .flatMap(([, entries = []]) => entries)
    .filter(({ internal, mac }) => !internal && !VIRTUALBOX_MAC.test(mac))
    .map(({ address }) => address);
}

/** The address of the likeliest home or office network. */
export function chooseMulticastAddress(interfaces: Interfaces): string | undefined {
  const addresses = listLanAddresses(interfaces);
  return LAN_RANGES.flatMap((range) => addresses.filter((address) => range.test(address)))[0];
}
