import Base
import Compose
import Flags
import Glibc
import Ingress

/// `nomad job init -from`, which converts a Compose file. It needs no cluster.
enum ComposeCommand {
  static func run(_ call: Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.failWithUsage("Name at most one file")
    }
    if let other = [FlagName.short, .connect, .template, .listTemplates, .tutorial].first(where: call.flags.isGiven) {
      return call.failWithUsage("-from cannot be combined with -\(other.rawValue)")
    }
    let conversion: ComposeConversion
    do {
      conversion = try ComposeConversion.convert(
        call.flags.strings(.from), name: call.flags.isGiven(.name) ? call.flags.string(.name) : nil,
        hosts: call.flags.strings(.host), on: host(for: call))
    } catch {
      return call.fail("\(error)".withoutControls())
    }
    let file = call.arguments.first ?? conversion.name + ".nomad.hcl"
    guard !call.system.exists(file) else { return call.fail("Nothing was written, because \(file) exists.") }
    do throws(SystemError) {
      try writeFile(call.system.absolute(file), Array(conversion.tree.text.utf8), mode: 0o644)
    } catch {
      return call.fail("Failed to write \(file.goQuoted): \(error.text)")
    }
    call.console.print("Wrote \(file). Its secrets, volumes and images come from nomad deploy with the Compose file.")
    if !conversion.notes.isEmpty {
      let lines = conversion.notes.map { "\n  " + $0.withoutControls() }
      call.console.print("\nWhat differs from Compose:" + lines.joined())
    }
    return 0
  }

  /// This machine, seen from the current directory.
  static func host(for call: Invocation) -> ComposeHost {
    let system: LocalSystem = call.system
    func real(_ path: String) -> String {
      path == system.currentDirectory + "/.env" ? system.variablesFile ?? path : path
    }
    var host = ComposeHost(
      directory: system.currentDirectory, environment: system.environment(), entry: { entry(at: real($0)) },
      read: { try? readFile(real($0)) })
    host.resolve = LocalSystem.resolve
    host.archive = call.system.archive
    host.refusalOfTag = { IngressProblem(ofTag: $0)?.description }
    // The first request to the cluster reports an invitation that cannot be read.
    host.namespace = call.environment("NOMAD_NAMESPACE") ?? (try? call.invitation())?.namespace ?? ""
    if host.namespace.isEmpty { host.namespace = "default" }
    return host
  }

  /// What to say of a file that is no job, if it is a Compose file.
  static func advice(for path: String, _ bytes: [UInt8]) -> String? {
    let lines = bytes.split(separator: UInt8(ascii: "\n"))
    let isYAML = path.hasSuffix(".yaml") || path.hasSuffix(".yml")
    // A job may have the same word in one of its templates.
    guard isYAML || lines.contains(where: { $0.starts(with: "services:".utf8) }),
      !lines.contains(where: { $0.starts(with: "job ".utf8) })
    else { return nil }
    return "This looks like a Compose file, not a job file. Run it with: nomad deploy"
  }

  private static func entry(at path: String) -> ComposeHost.Entry {
    var status = stat()
    guard unsafe stat(path, &status) == 0 else { return errno == EACCES ? .other : .missing }
    switch status.st_mode & S_IFMT {
    case S_IFREG: return .file(bytes: Int(status.st_size), isExecutable: status.st_mode & S_IXUSR != 0)
    case S_IFDIR where unsafe access(path, R_OK) == 0: return .folder(names: listDirectory(path).map(\.normalizedPath))
    default: return .other
    }
  }
}
