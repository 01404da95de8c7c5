import Flags

/// The versions that this agent reports.
enum NomadVersion {
  /// The Nomad release that nomadd follows, announced as the gossip tag `build`. It must be high from the first packet:
  /// Nomad servers keep the build with which a server joined, and disable every feature that is newer.
  static let compatible = ProgramVersion.compatible
  /// The version our client announces. Servers from 1.9 on refuse heartbeats of clients below 1.6, named
  /// identities need 1.7, and a system job gets a deployment only if all its nodes have 1.11.
  static let client = "1.11.0"

  #if arch(x86_64)
    static let architecture = "amd64"
  #elseif arch(arm64)
    static let architecture = "arm64"
  #else
    static let architecture = "unknown"
  #endif
}
