extension Invocation {
  /// The `ssh://` address of the command line or the environment, if that is their kind.
  var sshAddress: String? {
    let url = flags.ifGiven(.address, flags.string) ?? environment("NOMAD_ADDR") ?? ""
    return SSHDestination.isNamed(by: url) ? url : nil
  }

  /// Logs in, unless the URL is empty or this command has already done so.
  func logIn(to url: String, isBare: Bool) throws(ClientError) -> SSHSession? {
    guard !url.isEmpty else { return nil }
    return try system.ssh.session(to: url, isBare: isBare, isSilent: environment("COMP_LINE") != nil)
  }

  /// The agent, the CA and the token that `nomad` has on the host.
  func access(of session: SSHSession) throws(ClientError) -> Invitation {
    if let access = session.greeting.access { return access }
    if flags.isGiven(.caCert) || environment("NOMAD_CACERT")?.isEmpty == false {
      return Invitation(address: "https://127.0.0.1:4646", token: "")
    }
    throw ClientError(
      text: "The user of \(session.name) has no access to the cluster. Log in as root, set \(Invitation.variable), or "
        + "run this once on that server: sudo nomad acl invite -policy deployer $USER | nomad acl accept -")
  }
}
