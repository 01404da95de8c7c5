import Ingress

/// A parsed `ssh://[user@]host[:port]`. What it leaves out comes from the user's SSH configuration.
struct SSHDestination {
  let text: String
  /// The arguments that name it to `ssh`.
  let arguments: [String]

  static func isNamed(by url: String) -> Bool { url.hasPrefix("ssh://") }

  /// The hosts of an address that may name several, with commas between them.
  static func all(in urls: String) throws(ClientError) -> [SSHDestination] {
    var result: [SSHDestination] = []
    for url in urls.split(separator: ",", omittingEmptySubsequences: false) {
      result.append(try SSHDestination(String(url.drop { $0 == " " })))
    }
    return result
  }

  /// Such an address as it is saved.
  static func text(of urls: String) throws(ClientError) -> String {
    try all(in: urls).map(\.text).joined(separator: ",")
  }

  /// Invitations come from other people, so nothing passes that `ssh` or the shell of a `ProxyCommand` would interpret.
  init(_ url: String) throws(ClientError) {
    let invalid = ClientError(
      text: "An SSH address looks like ssh://user@host:22, without a password or a path. Write several as "
        + "ssh://user@one,ssh://user@two.")
    guard Self.isNamed(by: url), let address = try? Address(url), address.port != 0 else { throw invalid }
    let user = address.userInfo.map { $0 + "@" } ?? ""
    text = "ssh://" + user + address.authority
    guard url == text || url == text + "/", address.host.isAlphanumeric(or: ".-_:"), !address.host.hasPrefix("-"),
      !address.host.contains(":") || address.authority.hasPrefix("["), !text.hasSuffix(":"),
      user.isEmpty || user.count > 1 && user.isAlphanumeric(or: ".-_@") && !user.hasPrefix("-")
    else { throw invalid }
    let hasPort = address.authority.contains(":") && !address.authority.hasSuffix("]")
    arguments = (hasPort ? ["-p", "\(address.port)"] : []) + [user + address.host]
  }

  /// How the user logs in by hand.
  var command: String { (["ssh"] + arguments).joined(separator: " ") }

  /// Why `ssh` has ended before the relay answered. Its own message is already on the screen.
  func failure(exitCode: Int32?) -> String {
    switch exitCode {
    case 255: "ssh could not log in to \(text); make '\(command)' work, and try again."
    case 127: "The host of \(text) has no nomad command with SSH support; install or upgrade nomadd there."
    default: "The login to \(text) worked, but nomad did not answer there; try '\(command) nomad status'."
    }
  }
}
