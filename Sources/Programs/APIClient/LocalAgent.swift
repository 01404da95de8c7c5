import Descriptors
import Flags
import Glibc
import SavedText

/// The value of an environment variable; `nil` when it is not set.
package func environment(_ name: String) -> String? {
  guard let value = unsafe getenv(name) else { return nil }
  return unsafe String(cString: value)
}

/// Whether the command line or the environment says where the agent is.
package func namesAddress(_ words: [String], _ environment: (String) -> String?) -> Bool {
  words.contains { $0.hasPrefix("-address") || $0.hasPrefix("--address") } || environment("NOMAD_ADDR") ?? "" != ""
}

/// The directory with the files of this user's agent; nil for a user without a home. That is the default configuration
/// directory, unless an agent with a secret has found other files there, and has taken one in its data directory.
package func directoryOfLocalAgent(_ environment: (String) -> String?) -> String? {
  let isRoot: Bool = geteuid() == 0
  let usual = SetUpFiles.directory(
    isRoot: isRoot, configHome: environment("XDG_CONFIG_HOME"), home: environment("HOME"))
  let stateHome: String? = environment("XDG_STATE_HOME").flatMap { $0.hasPrefix("/") ? $0 : nil }
  let state: String? = isRoot ? "/var/lib" : stateHome ?? environment("HOME").map { $0 + "/.local/state" }
  return [usual, state.map { $0 + "/nomadd/config" }].compactMap { $0 }.first { directory in
    unsafe access(directory + "/" + SetUpFiles.commandEnvironment, F_OK) == 0
      || WaitingFile.reason(in: directory) != nil
  } ?? usual
}

/// Default environment variables for the CLI: the saved cluster that the user has chosen, or else the variables that
/// `nomadd env` would print for the default configuration directory, as far as its files are readable.
///
/// The result is empty if an address is given, so that the token never goes to another agent.
package func variablesOfLocalAgent(_ environment: (String) -> String?) -> [String: String] {
  guard !namesAddress([], environment), environment(Invitation.variable) ?? "" == "" else { return [:] }
  if let saved = SavedClusters(environment), let name = saved.chosen {
    let content = saved.content(of: name)
    // A file that cannot be read is reported as a damaged invitation, so that no other cluster is used in its place.
    return content.hasPrefix("ssh://") ? ["NOMAD_ADDR": content] : [Invitation.variable: content + "\n"]
  }
  guard let directory = directoryOfLocalAgent(environment),
    // Only a host that `nomadd init` or `nomadd join` has set up has this file.
    let lines = try? readFile(directory + "/" + SetUpFiles.commandEnvironment)
  else { return [:] }
  var variables: [String: String] = [:]
  for line in String(decoding: lines, as: UTF8.self).withoutPadding.split(whereSeparator: \.isNewline) {
    let halves = line.split(separator: "=", maxSplits: 1)
    if halves.count == 2 { variables[String(halves[0])] = String(halves[1]) }
  }
  // Client agents have no management token.
  if let token = try? readSecret(directory + "/" + SetUpFiles.managementToken) { variables["NOMAD_TOKEN"] = token }
  return variables
}
