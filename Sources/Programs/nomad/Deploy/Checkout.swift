import Base
import Glibc
import HTTP

/// The folder from which an application is deployed.
struct Checkout {
  private(set) var directory: String
  /// The files that the command line names, from `directory`.
  private(set) var paths: [String] = []
  /// Empty outside Git.
  private(set) var commit = ""
  private(set) var identity = CheckoutIdentity()
  /// Where an archive was unpacked.
  private var temporary: String?
  private let call: Invocation

  init(_ call: Invocation) throws {
    self.call = call
    directory = call.system.currentDirectory
    if let file: String = call.flags.ifGiven(.envFile, call.flags.string), file.isEmpty || !call.system.exists(file) {
      throw ClientError(text: "the -env-file \(file.quoted) does not exist")
    }
    do {
      if call.arguments.first == "-" { try unpack() }
      try locate(call.arguments.drop { $0 == "-" })
      try requireOwnFiles()
    } catch {
      close()
      throw error
    }
    if temporary == nil { try askGit() }
  }

  /// Whether the folder's name was chosen by a person.
  var hasName: Bool { directory != temporary.map { $0 + "/files" } }
  var names: [String] { listDirectory(directory).map(\.normalizedPath).sorted() }

  /// The command, as if it ran in this folder.
  var invocation: Invocation {
    var moved = call
    moved.system.currentDirectory = directory
    moved.system.variablesFile = call.flags.ifGiven(.envFile, call.flags.string).map(call.system.absolute)
    moved.system.archive = temporary.map { $0 + "/files" }
    return moved
  }

  /// Removes an unpacked archive.
  func close() {
    guard let temporary, (try? call.capture(["rm", "-rf", temporary]).code) != 0 else { return }
    call.console.error("Warning: \(temporary) could not be removed.")
  }

  private mutating func locate(_ arguments: ArraySlice<String>) throws {
    let all = arguments.map { invocation.system.absolute($0).normalizedPath }
    for (typed, path) in zip(arguments, all) where !fileExists(path) {
      throw ClientError(text: "\(typed) does not exist" + (typed.hasPrefix("-") ? "; options go before files" : ""))
    }
    guard let first = all.first else { return }
    let isFolder = fileExists(first + "/.")
    directory = isFolder ? first : (first + "/..").normalizedPath
    paths = all.dropFirst(isFolder ? 1 : 0).map { String($0.trimmingPrefix(directory + "/")) }
  }

  /// Refuses an archive in which a file that is found by its name is a link to this machine's. What those files name
  /// is checked when it is read.
  private func requireOwnFiles() throws {
    let system = invocation.system
    guard let archive = system.archive else { return }
    let found = names.filter { $0 == "Dockerfile" || $0.hasSuffix(".hcl") || $0.hasSuffix(".nomad") }
    for path in ["."] + paths + found where !LocalSystem.leads(system.absolute(path), into: archive) {
      throw ClientError(
        text: "\(path.withoutControls()) leads out of the archive, which may read only itself; put the file into it")
    }
  }

  private mutating func unpack() throws {
    let remedy = "send one, as in: git archive HEAD | nomad deploy -"
    let bytes = isTerminal(0) ? [] : readStandardInput()
    // tar accepts an archive that a lost connection has cut off between two files. gzip has a check of its own.
    guard bytes.starts(with: [0x1F, 0x8B]) || bytes.suffix(1024).count(where: { $0 == 0 }) == 1024 else {
      throw ClientError(text: "standard input is no complete tar archive; \(remedy)")
    }
    let root = call.temporaryFolder + "/nomad-deploy-" + randomBytes(8).hexadecimal
    directory = root + "/files"
    guard unsafe mkdir(root, 0o700) == 0, unsafe mkdir(directory, 0o755) == 0 else {
      throw ClientError(text: "\(root): \(systemMessage(errno)); set TMPDIR")
    }
    temporary = root
    do { try writeFile(root + "/archive", bytes) } catch { throw ClientError(text: error.text) }
    // The modes become those of a clone, so that both give the same image.
    let words = ["tar", "-xf", root + "/archive", "--no-same-owner", "--no-same-permissions", "-C", directory]
    guard try call.capture(words).code == 0 else { throw ClientError(text: "tar cannot unpack the archive; \(remedy)") }
    commit = Self.commit(inArchive: bytes)
    if let only = names.first, names.count == 1, fileExists("\(directory)/\(only)/.") { directory += "/" + only }
  }

  /// `git archive` begins with a global pax header, whose comment is the commit.
  static func commit(inArchive bytes: [UInt8]) -> String {
    let record = String(decoding: bytes.dropFirst(512).prefix(100), as: UTF8.self).drop(while: \.isNumber)
    guard bytes.starts(with: "pax_global_header".utf8), record.hasPrefix(" comment=") else { return "" }
    return String(record.trimmingPrefix(" comment=").prefix(while: \.isHexDigit))
  }

  private mutating func askGit() throws {
    // Each line has a letter, because any of them may be missing. A shallow clone does not know its first commit.
    // `git describe --dirty` would lock the index, and an interruption can leave that lock behind.
    let script = """
      echo "m$(uname -n) $(cat /etc/machine-id) $(id -u) $(pwd -P)"
      commit=$(git rev-parse --verify HEAD) || exit
      [ -z "$(git --no-optional-locks status --porcelain --untracked-files=no)" ] || commit=$commit-dirty
      echo "c$commit"; echo "r$(git config remote.origin.url)"; echo "p$(git rev-parse --show-prefix)"
      $(git rev-parse --is-shallow-repository) || echo "f$(git rev-list --first-parent --max-parents=0 HEAD)"
      """
    let lines = try invocation.capture(["sh", "-c", script], isQuiet: true).lines
    func line(_ letter: Character) -> String { String(lines.first { $0.first == letter }?.dropFirst() ?? "") }
    commit = line("c")
    identity.place = String(ApplicationSecrets.hash(line("m")).prefix(16))
    let folder = line("p").isEmpty ? "" : "/" + line("p")
    if !line("f").isEmpty { identity.firstCommit = line("f") + folder }
    guard !line("r").isEmpty else { return }
    // The rest of the address differs between SSH and HTTPS, and may hold a token.
    let name = line("r").lowercased().split { "/:@".contains($0) }.suffix(2).joined(separator: "/")
    identity.repository = name.dropLast(name.hasSuffix(".git") ? 4 : 0) + folder
  }

  /// See `Workplace.listed`.
  func listed(_ path: String) throws -> [String: Bool]? {
    guard temporary == nil, !commit.isEmpty else { return nil }
    let isFolder = fileExists(path + "/.")
    let (folder, name) = isFolder ? (path, ".") : ((path + "/..").normalizedPath, path.split(separator: "/").last ?? "")
    let words = [
      "git", "-C", folder, "--literal-pathspecs", "ls-files", "-ztco", "--exclude-standard", "--", "\(name)",
    ]
    let run = try invocation.capture(words, isQuiet: true)
    guard run.code == 0 else { return nil }
    var bytes: [UInt8] = []
    try run.output.forEachChunk { bytes.append(contentsOf: $0) }
    let entries = bytes.split(separator: 0).map { line in
      (isFolder ? "/" + String(decoding: line.dropFirst(2), as: UTF8.self) : "", line.first != UInt8(ascii: "?"))
    }
    return Dictionary(entries) { $0 || $1 }
  }

  /// See `Workplace.tracked`.
  func tracked(_ paths: [String]) throws -> [String: Bool]? {
    guard temporary == nil, !commit.isEmpty else { return nil }
    let words = ["git", "--literal-pathspecs", "-c", "core.quotePath=off", "ls-files", "-t", "-c", "-m", "--"]
    let run = try invocation.capture(words + paths, isQuiet: true)
    guard run.code == 0 else { return nil }
    return Dictionary(try run.lines.map { (String($0.dropFirst(2)), $0.first != "C") }) { $0 && $1 }
  }
}
