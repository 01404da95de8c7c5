import Base
import Client
import Glibc
import Reactor
import Workload

/// HTTP, checksums and git.
extension Fetcher {
  /// The file with the headers of the last download, and of the redirects before it.
  private static let responseHeaders = "response"
  /// curl's exit code for a status of 400 or more.
  private static let responseFailure: Int32 = 22

  /// Downloads the source to `download`. Returns whether a `Content-Encoding` was undone.
  func getVerifiedFile() throws(TaskFailure) -> Bool {
    let checksum = source.options["checksum"] ?? ""
    try get(source.url, to: Self.download, bytesMax: request.limits.downloadBytesMax, login: source.s3)
    let isEncoded = isResponseEncoded
    if isEncoded {
      // Some servers label every `.tar.gz` as gzip-encoded, although its checksum covers the bytes as they were sent.
      if !checksum.isEmpty, (try? verify(checksum)) != nil { return false }
      try decode(Self.download, bytesMax: request.limits.downloadBytesMax)
    }
    if !checksum.isEmpty { try verify(checksum) }
    return isEncoded
  }

  /// Object stores send `Content-Encoding: gzip` even if it was not requested. A job that asks for an encoding gets the
  /// bytes as they are. curl's `--compressed` would fail on invalid encodings, such as `UTF-8`.
  private var isResponseEncoded: Bool {
    guard !request.artifact.headers.contains(where: { $0.name.lowercased() == "accept-encoding" }) else { return false }
    let text = FileBytes.read(Self.responseHeaders, maximum: 1 << 20) ?? ""
    let lines = text.lowercased().split(whereSeparator: \.isNewline)
    // Only the headers after the last status line count. Earlier ones belong to redirects.
    return lines.reversed().prefix { !$0.hasPrefix("http/") }
      .contains { $0.filter { !$0.isWhitespace } == "content-encoding:gzip" }
  }

  private func decode(_ file: String, bytesMax: Int64) throws(TaskFailure) {
    try FetchTool(["gzip", "-dc", file], output: "decoded").run(watching: "decoded", bytesMax: bytesMax)
    guard unsafe rename("decoded", file) == 0 else { throw TaskDirectory.failure("write \(file)") }
  }

  /// The URL, headers and keys are passed in a file, because any user can read a command line. `inputs` are
  /// further options, each with the path of a file to read.
  func get(
    _ url: String, to file: String, bytesMax: Int64, options: [String] = [],
    inputs: [(option: String, path: String)] = [],
    login: S3Login? = nil
  ) throws(TaskFailure) {
    var lines = [("url", url)] + request.artifact.headers.map { ("header", "\($0.name): \($0.value)") }
    for (option, text) in login?.settings ?? [] { lines.append((option, text)) }
    var configuration: [UInt8] = []
    for (option, text) in lines {
      // To curl, a header that begins with @ names a file.
      guard text.utf8.allSatisfy({ $0 >= 0x20 }), text.utf8.first != UInt8(ascii: "@") else {
        throw TaskFailure(.setup, "the \(option) has an invalid character")
      }
      configuration += "\(option) = \"".utf8
      // Escape quotes and backslashes.
      for byte in text.utf8 { configuration += byte == 0x22 || byte == 0x5C ? [0x5C, byte] : [byte] }
      configuration += "\"\n".utf8
    }
    let headers: MemoryFile = try FetchTool.memory([])
    var files: [MemoryFile] = [try FetchTool.memory(configuration), headers]
    var words =
      [
        "curl", "--disable", "--silent", "--show-error", "--fail", "--globoff",
        "--proto", "=http,https", "--connect-timeout", "30", "--speed-limit", "1", "--speed-time", "300",
        "--config", MemoryFile.path(at: 0), "--dump-header", MemoryFile.path(at: 1),
      ] + options
    for (option, path) in inputs {
      guard let text: String = FileBytes.read(path, maximum: 1 << 20) else {
        throw TaskDirectory.failure("read \(path)")
      }
      words += [option, MemoryFile.path(at: files.count)]
      files.append(try FetchTool.memory(Array(text.utf8)))
    }
    if request.artifact.isInsecure { words.append("--insecure") }
    // A disk migration follows no redirect, and sends the other node no login from `.netrc`.
    words += request.diskTasks.isEmpty ? ["--location", "--max-redirs", "10", "--netrc-optional"] : ["--noproxy", "*"]
    do throws(TaskFailure) {
      try FetchTool(words, output: file, files: files).run(watching: file, bytesMax: bytesMax)
    } catch {
      var failure = error
      failure.text = error.text.replacing("curl: (22) The requested URL returned error", with: "bad response code")
      if login != nil, error.exitCode == Self.responseFailure {
        failure.text += "; check the keys and the region, and that the source names one object and no folder"
      }
      if request.isForTenant, error.exitCode == Self.connectFailure {
        failure.text += "; hosts and other jobs are closed to this job until 'nomad network allow' opens them"
      }
      throw failure
    }
    try store(Array(headers.text(maximum: 1 << 20).utf8), as: Self.responseHeaders)
    try checkResponseStatus()
  }

  /// curl fails only from status 400 on, but the body of a 202, or of a redirect without a target, is not the file.
  private func checkResponseStatus() throws(TaskFailure) {
    let lines = (FileBytes.read(Self.responseHeaders, maximum: 1 << 20) ?? "").split(whereSeparator: \.isNewline)
    guard let line = lines.last(where: { $0.hasPrefix("HTTP/") }) else { return }
    let status = String(line.drop { $0 != " " }.dropFirst().prefix(3))
    // A proxy may answer with 203, and a job's `Range` header is answered with 206.
    guard ["200", "203", "206"].contains(status) else { throw TaskFailure(.setup, "bad response code: \(status)") }
  }

  /// Downloads an ephemeral disk from another client. That node has a client's certificate or, if it is also a server,
  /// a server's. curl verifies only one name, so each acceptable name is tried in turn.
  func getDisk(to file: String) throws(TaskFailure) {
    let limit = request.limits.downloadBytesMax
    guard source.url.hasPrefix("https:") else { return try get(source.url, to: file, bytesMax: limit) }
    guard let credentials = request.credentials else {
      throw TaskFailure(.setup, "the other node speaks HTTPS, and this one has no tls block; give it a certificate")
    }
    let pin = request.nodeKey.isEmpty ? [] : ["--pinnedpubkey", "sha256//" + request.nodeKey]
    for (position, name) in credentials.names.enumerated() {
      let (url, options) = credentials.request(source.url, as: name)
      do throws(TaskFailure) {
        return try get(url, to: file, bytesMax: limit, options: options + pin, inputs: credentials.files)
      } catch {
        guard error.exitCode == Self.certificateFailure, position + 1 < credentials.names.count else { throw error }
      }
    }
  }

  /// Verifies the download. `checksum` is `type:hex`, hex alone, or `file:` and the URL of a checksum file.
  func verify(_ checksum: String) throws(TaskFailure) {
    let parts = checksum.split(separator: ":", maxSplits: 1).map(String.init)
    let isListed = parts.count == 2 && parts[0] == "file"
    let expected = (isListed ? try listedChecksum(at: parts[1]) : parts.last ?? "").lowercased()
    guard let kind = Self.digests[expected.utf8.count], isListed || parts.count == 1 || parts[0].lowercased() == kind
    else {
      throw TaskFailure(.setup, "invalid checksum \(checksum.quoted); use md5, sha1, sha256 or sha512")
    }
    try FetchTool([kind + "sum", Self.download], output: "sum").run()
    let found = FileBytes.read("sum")?.prefix { $0 != " " } ?? ""
    guard found == expected else {
      throw TaskFailure(.setup, "Checksums did not match for \(source.name). Expected: \(expected) Got: \(found)")
    }
  }

  /// Keyed by the length of the hex digest.
  private static let digests = [32: "md5", 40: "sha1", 64: "sha256", 128: "sha512"]

  private func listedChecksum(at url: String) throws(TaskFailure) -> String {
    try get(url, to: "sums", bytesMax: 1 << 20)
    if isResponseEncoded { try decode("sums", bytesMax: 1 << 20) }
    guard let checksum = Self.checksum(of: source, in: FileBytes.read("sums", maximum: 1 << 20) ?? "") else {
      throw TaskFailure(.setup, "the checksum file has no entry for \(source.name.quoted)")
    }
    return checksum
  }

  /// Lines are `hex  path`, `TYPE (path) = hex`, or the checksum alone. If several directories have a file of the
  /// source's name, the longest path with which the source's URL ends is chosen, or else the first.
  static func checksum(of source: ArtifactSource, in listing: String) -> String? {
    func words(_ text: Substring) -> [Substring] {
      text.split { $0.isWhitespace || "()*/".contains($0) }.filter { $0 != "." && $0 != "=" }
    }
    let name = words(source.name[...])
    let directories = words(source.url.prefix { $0 != "?" }).dropLast()
    let location = Array(directories) + name
    var best: String?
    var bestLength = -1
    for line in listing.split(whereSeparator: \.isNewline) {
      let parts = words(line)
      guard let index = parts.firstIndex(where: { digests[$0.count] != nil && $0.allSatisfy(\.isHexDigit) }),
        parts.count == 1 || parts.firstRange(of: name) != nil
      else { continue }
      let path = index == 0 ? parts[1...] : parts[1..<index]
      let length = location.suffix(path.count).elementsEqual(path) ? path.count : 0
      guard length > bestLength else { continue }
      best = String(parts[index])
      bestLength = length
    }
    return best
  }

  /// `stage` is the absolute path of the working directory, where the secrets that git needs are written.
  func clone(in stage: String) throws(TaskFailure) {
    var environment = [
      "GIT_ALLOW_PROTOCOL": "http:https:ssh:git", "GIT_TERMINAL_PROMPT": "0", "GIT_SSH_COMMAND": "ssh -o BatchMode=yes",
    ]
    if request.isForTenant {
      // `ssh` finds the user's own keys without `HOME`.
      let noKey = source.options["sshkey"] == nil ? " -i /dev/null" : ""
      environment["GIT_SSH_COMMAND"]? += " -F /dev/null -o IdentitiesOnly=yes -o IdentityAgent=none" + noKey
    }
    if request.artifact.isInsecure { environment["GIT_SSL_NO_VERIFY"] = "1" }
    if let text = source.options["sshkey"] {
      guard let key = try? Base64.decode(text.filter { !$0.isWhitespace }) else {
        throw TaskFailure(.setup, "sshkey is not base64")
      }
      let keyPath = stage + "/key"
      try store(key, as: keyPath)
      environment["NOMADD_KEY"] = keyPath
      environment["GIT_SSH_COMMAND"]? += " -i \"$NOMADD_KEY\""
    }
    let login = try GitLogin(in: source.url)
    if let login {
      try store(login.answer, as: stage + "/login")
      environment[GitLogin.variable] = stage + "/login"
    }
    func git(_ words: [String]) throws(TaskFailure) {
      try FetchTool(["git", "-C", Self.tree] + (login?.options ?? []) + words)
        .run(watching: Self.tree, bytesMax: request.limits.unpackedBytesMax)
    }
    for (name, value) in environment { unsafe setenv(name, value, 1) }
    let reference = source.options["ref"] ?? ""
    guard reference.utf8.first != UInt8(ascii: "-"), let depth = UInt32(source.options["depth"] ?? "0") else {
      throw TaskFailure(.setup, "ref must name a branch, tag or commit, and depth must be a number")
    }
    let shallow = depth > 0 ? ["--depth=\(depth)"] : []
    let branch = depth > 0 && !reference.isEmpty ? ["--branch=\(reference)"] : []
    try git(["clone", "--quiet"] + shallow + branch + ["--", login?.url ?? source.url, "."])
    if depth == 0, !reference.isEmpty { try git(["checkout", "--quiet", reference, "--"]) }
    if FileTree.status(Self.tree + "/.gitmodules") != nil {
      try git(["submodule", "--quiet", "update", "--init", "--recursive"] + shallow)
    }
  }

  private func store(_ bytes: [UInt8], as path: String) throws(TaskFailure) {
    guard FileBytes.truncateAndWrite(path, with: bytes) else { throw TaskDirectory.failure("write \(path)") }
  }
}
