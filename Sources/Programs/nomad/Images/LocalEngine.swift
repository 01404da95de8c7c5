import Base
import Workload

/// Docker or Podman on the user's machine. Its own command knows its contexts, sockets and virtual machines.
struct LocalEngine {
  let program: String
  let call: Invocation

  /// A node's agent lets no job name an image that has only such tags, and no tenant one that has any.
  static let privatePrefix = "nomadd.invalid/local/"

  /// Those on the `PATH`.
  static func installed(_ call: Invocation) -> [LocalEngine] {
    let folders = (call.environment("PATH") ?? "").split(separator: ":")
    return ["docker", "podman"].filter { name in folders.contains { fileExists("\($0)/\(name)") } }
      .map { LocalEngine(program: $0, call: call) }
  }

  /// Takes the output of a `docker save` that runs elsewhere. It may be larger than the memory.
  static func archiveFromStandardInput(_ call: Invocation) throws -> Spool {
    guard !isTerminal(0) else { throw ClientError(text: "-input - reads a pipe, as from 'docker save IMAGE |'") }
    let run = try call.capture(["cat"])
    guard run.code == 0 else {
      throw ClientError(text: "the archive could not be stored; if the disk is full, set TMPDIR")
    }
    return run.output
  }

  /// Those of the canonical names that the engine has; none if it does not answer in time.
  func images(among names: [String], withinSeconds limit: Int) -> [String] {
    let format = "{{range .RepoTags}}{{println .}}{{end}}"
    let words = ["timeout", "\(limit)", program, "image", "inspect", "--format", format] + names
    // The exit code is 1 if any name is unknown.
    let output = (try? call.capture(words, isQuiet: true).output.chunk(at: 0)) ?? []
    let found = output.split(separator: 0x0A).map { ImageReference.canonical(String(decoding: $0, as: UTF8.self)) }
    return names.filter(found.contains)
  }

  /// The processor for which it builds unless told otherwise, as in `arm64`; nil if it does not answer.
  func architecture() throws -> String? {
    let question: [String] =
      program == "podman" ? ["info", "-f", "{{.Host.Arch}}"] : ["version", "-f", "{{.Server.Arch}}"]
    let run: CapturedRun = try call.capture([program] + question, isQuiet: true)
    return run.code == 0 ? try run.lines.last.map { String($0) } : nil
  }

  /// The image's ID without `sha256:`; nil if the engine does not tell it.
  func id(of name: String) throws -> String? {
    let run = try call.capture([program, "image", "inspect", "--format", "{{.Id}}", name], isQuiet: true)
    return try run.lines.last.map { String($0.trimmingPrefix("sha256:")) }
  }

  /// Keeps tenants from the image, in case this machine is a node. `key` tells the tag from those of other images.
  /// Returns false if the engine lacks the image, or fails.
  func markPrivate(_ image: String, key: String) -> Bool {
    let tag = Self.privatePrefix + "push:" + ApplicationSecrets.hash(key).prefix(32)
    return (try? call.capture([program, "tag", image, tag], isQuiet: true).code) == 0
  }

  /// The image stays if it has another tag.
  func remove(tag: String, mayBeMissing: Bool) {
    guard (try? call.capture([program, "rmi", tag], isQuiet: true).code) != 0, !mayBeMissing else { return }
    call.console.error("Warning: '\(program) rmi \(tag)' has failed, so that tag stays.")
  }

  func save(_ name: String) throws -> Spool {
    let run = try call.capture([program, "save", name])
    try ChildProgram.requireNoInterruption()
    guard run.code == 0 else {
      throw ClientError(text: "'\(program) save \(name)' has failed; is the image built here?")
    }
    return run.output
  }
}
