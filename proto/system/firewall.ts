/** How to let other machines through each system's firewall. */

type Protocol = 'tcp' | 'udp';

export function linuxFirewallHint(ports: readonly string[], protocol: Protocol = 'tcp'): string {
  const options = ports.map((port) => `--add-port=${port}/${protocol}`).join(' ');
  return `sudo ufw allow ${ports.join()}/${protocol}, or: sudo firewall-cmd ${options}`;
}

export const WINDOWS_FIREWALL_HINT =
  'allow Node.js in Windows Defender Firewall, and make the network private in Settings';

export const MACOS_FIREWALL_HINT =
  'allow node in the firewall, and your terminal in Privacy & Security > Local Network';

/** For another machine, whose system is unknown. */
export function anyFirewallHint(port: number, protocol: Protocol = 'tcp'): string {
  const linux = linuxFirewallHint([String(port)], protocol);
  return `on Windows, ${WINDOWS_FIREWALL_HINT}; on macOS, ${MACOS_FIREWALL_HINT}; on Linux: ${linux}`;
}
