import Flags

extension AgentConfiguration {
  /// The files and directories of this agent that hold secrets or state, and that no task may see. Some may not exist.
  public var privatePaths: [String] {
    let configurationDirectories = [SetUpFiles.directory(isRoot: true, configHome: nil, home: nil), "/etc/nomad.d"]
    let state = [dataDirectory, serverDirectory, clientDirectory, allocationDirectory, volumesDirectory]
    let registryLogins = driverOptions.last { $0.key == "docker.auth.config" }?.value
    let consul = client.rules.consul
    let keys = [tls.keyFile, client.rules.vault.tls.keyFile, consul.tls.keyFile, consul.tokenFile, registryLogins]
    let candidates = configurationDirectories + state + [server.backup.directory, secretFile] + keys
    let paths =
      candidates.compactMap(\.self) + logFiles + unusedKeyFiles + loadedFiles.flatMap(Self.privatePaths(ofFile:))
    return Set(paths).filter { !$0.isEmpty }.sorted()
  }

  /// The current files of the log and the audit log. Their rotated files are in the same directories.
  public var logFiles: [String] {
    let audit: [String?] = agent.audit.isEnabled ? [agent.audit.path, agent.audit.overflowPath] : []
    return ([log.file] + audit).compactMap(\.self)
  }

  /// The directory of a configuration file also holds its earlier versions, and the secrets that `init` and `join`
  /// write. The whole directory is therefore private, unless it is shared with other programs.
  private static func privatePaths(ofFile path: String) -> [String] {
    let parent = path.lastIndex(of: "/").map { String(path[..<$0]) } ?? "."
    guard parent == "." || sharedDirectories.contains(parent) else { return [path, parent] }
    return [path, "\(parent)/\(SetUpFiles.managementToken)"]
  }

  private static let sharedDirectories: Set = ["", "/etc", "/opt", "/srv", "/usr", "/usr/local", "/usr/local/etc"]
}
