import APIClient
import Daemon
import Descriptors
import Flags
import JobFile

extension Command {
  static let migrationCheck = Command(
    "nomadd migrate check", synopsis: "Say whether a Nomad cluster can move to nomadd", usage: "[options] [<path> ...]",
    help: """
      Lists what works, what needs a line of configuration, and what blocks. It changes nothing.

      Agent configuration, jobs, volumes and policies in a folder, also as templates:
        nomadd migrate check .
      The running cluster at NOMAD_ADDR, with NOMAD_TOKEN and the TLS variables of the nomad CLI:
        nomadd migrate check

      Exits 0 if you can move, 2 if something blocks, 3 if something could not be checked, and 1 on an error.
      """, arguments: .anywhere, dashes: "--",
    options: [
      Option("address", .strings, "<url>", "A running agent. Repeatable. Default without a path: NOMAD_ADDR"),
      Option("var", .strings, "<name>=<value>", "A variable for the jobs that declare it. Repeatable."),
      Option("var-file", .strings, "<path>", "A file of such variables. Repeatable."),
    ])
}

/// Runs `nomadd migrate check`, given the words after `migrate`; returns the exit status.
public func runMigrationCheck(arguments: ArraySlice<String>) -> Int32 {
  do {
    let flags = try Flags(arguments.dropFirst(arguments.first == "check" ? 1 : 0), of: .migrationCheck)
    guard arguments.first == "check" else { throw FlagError.misuse("write 'nomadd migrate check <folder>'") }
    var check = MigrationCheck()
    check.variables = flags.strings("var")
    check.variableFiles = try flags.strings("var-file").map { VariableFile(name: $0, bytes: try readFile($0)) }
    var unreadable: [String] = []
    for path in flags.arguments {
      guard fileExists(path) else { throw FlagError.misuse("there is no \(path); for a running agent, use --address") }
      RepositoryFile.walk(path, unreadable: { unreadable.append($0) }, visit: { check.read($0) })
    }
    for path in unreadable { check.report.add(.unchecked, path, "Cannot be opened; check its permissions") }
    var addresses = flags.strings("address")
    if addresses.isEmpty, flags.arguments.isEmpty { addresses = [environment("NOMAD_ADDR") ?? Address.default] }
    try check.read(cluster: addresses.map(makeClient))
    check.finish()
    guard !check.report.entries.isEmpty else {
      throw FlagError.misuse("found no agent configuration and no job in \(flags.arguments.joined(separator: ", "))")
    }
    let unseen = "Files do not show the hosts' processors. On Arm, nomadd has run only under emulation.\n\n"
    try printResult((addresses.isEmpty ? unseen : "") + check.placeholders.restoring(check.report.text))
    return check.report.exitStatus
  } catch let error as ClientError {
    let remedy =
      error.isPermissionDenied ? "set NOMAD_TOKEN to a management token" : "check the address, or name a folder"
    return exitStatus(of: "nomadd", after: StartFailure(sentence: "\(error.text); \(remedy)"))
  } catch {
    let text = (error as? SystemError)?.text ?? (error as? Address.Failure)?.text
    return exitStatus(of: "nomadd", after: text.map(StartFailure.init) ?? error)
  }
}

private func makeClient(for url: String) throws -> APIClient {
  func setting(_ name: String) -> String { environment(name) ?? "" }
  var client = try APIClient(
    address: Address(url), token: setting("NOMAD_TOKEN"), transport: exchangeOverTCP, tls: CommandTLS(setting: setting))
  client.credentials = setting("NOMAD_HTTP_AUTH")
  client.timeouts = RequestTimeouts(connect: 10, read: 60)
  return client
}
