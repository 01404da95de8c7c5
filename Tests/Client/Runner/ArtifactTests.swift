import Client
import Foundation
import Reactor
import Testing

@testable import Runner

@Suite struct ArtifactTests {
  /// A fetch flushes its file system, which may still hold the output of a build.
  private static let fetchSeconds = 120

  @Test(arguments: [
    ("https://h/a.tgz//x?checksum=md5:0&sig=a%2Fb", "https://h/a.tgz?sig=a%2Fb x archive"),
    ("http://h/a.zip?archive=false", "http://h/a.zip  none"), ("http://h/a?archive=gz", "http://h/a  compressed"),
    ("github.com/u/r/sub?ref=v1", "https://github.com/u/r.git sub git"),
    ("git@h:u/r.git//a/b", "git@h:u/r.git a/b git"),
    ("git::https://h/r", "https://h/r  git"),
  ])
  func `a source is parsed into its parts`(text: String, expected: String) throws {
    let source = try ArtifactSource(Artifact(source: text, destination: "local"))
    #expect("\(source.url) \(source.subdirectory) \(source.isGit ? "git" : "\(source.packing)")" == expected)
  }

  @Test(arguments: [
    ("http://minio:9000/b/k", "", "us-east-1"), ("https://s3.amazonaws.com/b/k", "", "us-east-1"),
    ("https://s3-eu-west-1.amazonaws.com/b/k", "", "eu-west-1"), ("http://h/b/k", "&region=fsn1", "fsn1"),
    ("https://b.s3.eu-west-2.amazonaws.com/k", "", "eu-west-2"),
  ])
  func `the keys of an S3 source sign for its region, and leave its URL`(url: String, more: String, region: String)
    throws
  {
    let text = "s3::\(url)?aws_access_key_id=id&aws_access_key_secret=a%2Fb\(more)"
    let source = try ArtifactSource(Artifact(source: text, destination: "local"))
    #expect(source.url == url)
    #expect(source.s3?.settings.prefix(2).map(\.text) == ["aws:amz:\(region):s3", "id:a/b"])
  }

  @Test(arguments: ["file:///etc/shadow", "/etc/shadow", "s3::https://h/a", "", "::"])
  func `other sources are refused`(text: String) {
    #expect(throws: TaskFailure.self) { try ArtifactSource(Artifact(source: text, destination: "local")) }
  }

  @Test(arguments: [
    "git::https://u:hush/x@h/r", "git::https://u:hush#x@h/r", "git::https://u:x?hush@h/r", "git::ssh://u:hush@h/r",
    "git::https://u:1/hush@h/r", "git::https://u:x@hush//x@h/r", "git::u:hush@h/r", "https://u:hush/x@h/a",
    "git::ssh://u:\u{301}hush@h/r", "git::ssh://u:hush@\u{301}h/r", "git::https://u:hush/\u{301}x@h/r",
  ])
  func `a password that a tool would show is refused without being quoted`(text: String) {
    let failure = #expect(throws: TaskFailure.self) { try ArtifactSource(Artifact(source: text, destination: "local")) }
    #expect(failure?.text.contains("hush") == false)
  }

  @Test(arguments: [
    "https://u:p@h:8443/@scope/a", "git::https://u:p@h:8443/r?ref=a@1", "git::ssh://git@h:22/r", "http://[::1]:8/a@1",
    "git@h:u/r.git?ref=a@1", "git::https://h/r@v1",
  ])
  func `an at sign outside the login is accepted`(text: String) throws {
    _ = try ArtifactSource(Artifact(source: text, destination: "local"))
  }

  @Test func `a source is split as bytes, and has a limit`() throws {
    let source = try ArtifactSource(Artifact(source: "http://h/a?x=\u{600}&checksum=md5:0", destination: "local"))
    #expect(source.options["checksum"] == "md5:0")
    let long = "http://h/" + String(repeating: "a", count: 128 << 10)
    #expect(throws: TaskFailure.self) { try ArtifactSource(Artifact(source: long, destination: "local")) }
  }

  /// Downloads `a.tgz`, which the script has made, with a `curl` that only prints it. Returns the failure.
  private func download(
    _ host: RunnerHost, options: String = "", to destination: String = "local", isFile: Bool = false, _ script: String
  ) throws -> String? {
    let curl = "#!/bin/sh\ncd \(host.directory) && mkdir -p in && cd in && \(script) && cat a.tgz\n"
    try curl.write(toFile: host.directory + "/script", atomically: true, encoding: .utf8)
    // A file that this process wrote cannot be run while the child of another test still holds it open.
    ProgramCall(["/usr/bin/install", host.directory + "/script", host.directory + "/curl"], within: .seconds(10))
    var artifact = Artifact(source: "http://h/a.tgz" + options, destination: destination)
    if isFile { artifact.mode = "file" }
    host.perform(.hook(TaskID(allocation: RunnerHost.allocation, task: "t"), .download(artifact)))
    #expect(host.wait(seconds: Self.fetchSeconds) { !host.reports.isEmpty })
    guard case .hook(.downloaded(let failure)) = host.reports.first else { return "no outcome" }
    return failure
  }

  /// This `syncfs` fails only if the fetched file is in its place by then.
  @Test(arguments: [false, true]) func `a fetch fails unless its files reach the disk`(isDisk: Bool) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let script = "#!/bin/sh\nmkdir -p in/t/local && echo kept >in/t/local/f && bsdtar -czf a.tgz -C in t && cat a.tgz\n"
    ProgramCall(["/usr/bin/install", "/dev/stdin", host.directory + "/curl"], input: Array(script.utf8))
    let source = """
      #include <unistd.h>
      int syncfs(int descriptor) { return access("../\(RunnerHost.allocation)/t/local/f", F_OK) == 0 ? -1 : 0; }
      """
    let library = host.directory + "/failing.so"
    let path = "PATH=" + (ProcessInfo.processInfo.environment["PATH"] ?? "")
    let compiler = ["/usr/bin/env", path, "clang", "-shared", "-fPIC", "-xc", "-", "-o", library]
    try #require(ProgramCall(compiler, input: Array(source.utf8)).isSuccess)
    try host.begin { $0.fetching.environment["LD_PRELOAD"] = library }
    let disk = TaskHook.fetchDisk(url: "http://h/disk", token: "", nodeKey: "", tasks: ["t"])
    let artifact = TaskHook.download(Artifact(source: "http://h/a.tgz//t/local", destination: "local"))
    host.perform(.hook(TaskID(allocation: RunnerHost.allocation, task: "t"), isDisk ? disk : artifact))
    #expect(host.wait(seconds: Self.fetchSeconds) { !host.reports.isEmpty })
    #expect("\(host.reports)".contains("write the files to the disk"))
  }

  @Test func `a file is named after the last part of its decoded path`() throws {
    #expect(try ArtifactSource(Artifact(source: "http://h/a%20b%2Fc", destination: "local")).name == "c")
  }

  @Test func `a file is never named after the login of its source`() throws {
    #expect(try ArtifactSource(Artifact(source: "http://u:secret@h/", destination: "local")).name == "h")
  }

  private static let encoded = #"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\n\r\n"#

  /// A command of the false `curl` that writes these headers of a response.
  private func answering(_ headers: String) -> String { "printf '\(headers)' >/dev/fd/4" }

  @Test(arguments: [
    (encoded, "echo hi | gzip", ""), (encoded, "echo hi | gzip", "&checksum=md5:764efa883dda1e11db47671c4a3bbd9e"),
    (encoded, "echo hi", "&checksum=md5:764efa883dda1e11db47671c4a3bbd9e"),
    (encoded + #"HTTP/1.1 200 OK\r\nContent-Encoding: UTF-8\r\n\r\n"#, "echo hi", ""),
  ])
  func `the encoding of the last response is undone, unless the checksum holds`(
    headers: String, body: String, options: String
  ) throws {
    let host = try RunnerHost()
    defer { host.end() }
    #expect(try download(host, options: "?archive=false" + options, "\(answering(headers)); \(body) >a.tgz") == nil)
    #expect(host.text("t/local/a.tgz") == "hi\n")
  }

  @Test func `an encoded archive is unpacked`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    #expect(try download(host, "\(answering(Self.encoded)); echo hi >f; bsdtar -czf a.tgz f") == nil)
    #expect(host.text("t/local/f") == "hi\n")
  }

  @Test(arguments: [202, 204, 301, 304]) func `a response that is not the file is refused`(status: Int) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let script = answering(#"HTTP/1.1 200 OK\r\n\r\nHTTP/2 \#(status)\r\n\r\n"#) + "; echo later >a.tgz"
    #expect(try download(host, options: "?archive=false", script)?.contains("bad response code: \(status)") == true)
  }

  @Test(arguments: [
    ("tgz", ": >a.tgz", "is empty"), ("gz", "echo Sign in >a.tgz", "not compressed"),
    ("xz", ": >a.tgz", "not compressed"), ("gz", "echo hi | gzip | head -c -8 >a.tgz; echo 1234567 >>a.tgz", "gzip"),
    ("tgz", "touch f; tar -cz f | head -c -8 >a.tgz; echo 1234567 >>a.tgz", "gzip"),
  ])
  func `a damaged download is refused`(format: String, script: String, reason: String) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let failure = try download(host, options: "?archive=" + format, to: "local/f", isFile: true, script)
    #expect(failure?.contains(reason) == true, "\(failure ?? "accepted")")
  }

  @Test(arguments: [
    ("gz", "", "gzip <f"), ("gz", encoded, "gzip <f"), ("gz", "", "(gzip <f; echo signature)"),
    ("bz2", "", "bsdtar -cjf b --format raw f; cat b"), ("xz", "", "bsdtar -cJf b --format raw f; cat b"),
  ])
  func `a compressed file is unpacked`(format: String, headers: String, body: String) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let script = "\(answering(headers)); echo hi >f; \(body) >a.tgz"
    #expect(try download(host, options: "?archive=" + format, to: "local/f", isFile: true, script) == nil)
    #expect(host.text("t/local/f") == "hi\n")
  }

  @Test func `an archive of a private directory does not close its destination`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    #expect(try download(host, to: "local/x", "mkdir -m 700 d; touch d/f; tar -czf a.tgz -C d .") == nil)
    let mode = try #require(FileTree.status(host.path("t/local/x"))).st_mode
    #expect(mode & 0o777 == 0o755)
  }

  @Test func `a directory replaces a file of an earlier release`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let script = "touch \(host.path("t/local/conf")) && mkdir conf && echo hi >conf/f && tar -czf a.tgz conf"
    #expect(try download(host, script) == nil)
    #expect(host.text("t/local/conf/f") == "hi\n")
  }

  @Test(arguments: [
    ("linux/app", "WRONG  darwin/app\nWRONG  app\nRIGHT *./linux/app"), ("app", "WRONG  old/app\nRIGHT  app"),
    ("linux/app", "MD5 (darwin/app) = WRONG\nMD5 (linux/app) = RIGHT"), ("my%20app", "WRONG  app\nRIGHT  my app"),
    ("app", "WRONG  other\nRIGHT  dist/app"), ("app", "RIGHT"),
  ])
  func `a checksum is looked up by the path of its file`(path: String, listing: String) throws {
    let right = String(repeating: "a", count: 32)
    let text = listing.replacing("RIGHT", with: right).replacing("WRONG", with: String(repeating: "b", count: 32))
    let source = try ArtifactSource(Artifact(source: "http://h/" + path, destination: "local"))
    #expect(Fetcher.checksum(of: source, in: text) == right)
    #expect(Fetcher.checksum(of: source, in: right + "  other") == nil)
  }

  @Test func `tools run where no template can write`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    #expect(try download(host, "readlink /proc/$PPID/cwd >f; bsdtar -czf a.tgz f") == nil)
    #expect(host.text("t/local/f").contains("/\(RunnerHost.allocation).fetch.t"))
  }

  @Test func `neither a task's name nor a link moves its directories`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = { TaskDirectory(host.directory, TaskID(allocation: RunnerHost.allocation, task: $0)) }
    try directory("t").build([])
    try FileManager.default.removeItem(atPath: directory("t").task + "/local")
    try FileManager.default.createSymbolicLink(atPath: directory("t").task + "/local", withDestinationPath: "/etc")
    for name in ["t", "..", "alloc", "../\u{301}"] {
      #expect(throws: TaskFailure.self) { try directory(name).build([]) }
    }
  }

  @Test func `an archive is unpacked into the task's directory`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    #expect(try download(host, "mkdir d; echo hi >f; ln -s ../f d/l; bsdtar -czf a.tgz d f") == nil)
    #expect(host.text("t/local/d/l") == "hi\n")
  }

  @Test func `an archive keeps its modes, except those that give privileges`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    #expect(try download(host, "mkdir -m 777 d; touch f; chmod 6775 f; bsdtar -czf a.tgz d f") == nil)
    let modes = ["t/local/d", "t/local/f"].map { FileTree.status(host.path($0))?.st_mode ?? 0 }
    #expect(modes.map { $0 & 0o7777 } == [0o777, 0o775])
  }

  @Test(arguments: ["local", "secrets"]) func `a name need not be UTF-8`(destination: String) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let script = #"n=$(printf 'caf\351'); echo hi >"$n"; ln -s "$n" l; tar -czf a.tgz "$n" l"#
    #expect(try download(host, to: destination, script) == nil)
    #expect(host.text("t/\(destination)/l") == "hi\n")
  }

  @Test(arguments: [
    ("", "local", #"n=$(printf 'caf\351'); ln -s /etc "$n"; tar -czf a.tgz "$n""#, "points outside"),
    ("", "../other", "ln -s local/x hosts; bsdtar -czf a.tgz hosts", "another task"),
    ("", "../other/local", "mkdir d; ln -s x d/conf; bsdtar -czf a.tgz d", "another task"),
    ("", "local", "ln -s /etc f; bsdtar -czf a.tgz f", "points outside"),
    ("", "local", "ln -s . l; ln -s l/.. f; bsdtar -czf a.tgz l f", "points outside"),
    ("", "local", "touch f; bsdtar -czPf a.tgz -s ,f,../f, f", ".."),
    ("", "local", "mkfifo f; bsdtar -czf a.tgz f", "is not a file"),
    ("", "local", "head -c 2000000 /dev/zero >f; bsdtar -czf a.tgz f", "exceeds the limit"),
    ("", "../../x", "touch f; bsdtar -czf a.tgz f", "escapes"),
    ("?checksum=md5:d41d8cd98f00b204e9800998ecf8427e", "local", "echo >a.tgz", "Checksums did not match"),
  ])
  func `a hostile artifact is refused`(options: String, destination: String, script: String, reason: String) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let failure = try download(host, options: options, to: destination, script)
    #expect(failure?.contains(reason) == true, "\(failure ?? "accepted")")
  }

  /// This `git` records its arguments, and asks the real one what it would send to two hosts.
  @Test func `git gets a password for its host alone, and not in its arguments`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let git = """
      #!/bin/sh
      echo "$@" >tree/arguments
      for name in h:8443 other; do
        echo "url=https://$name/r" | /usr/bin/git "$3" "$4" "$5" "$6" credential fill >tree/$name 2>&1
      done
      exit 0
      """
    try git.write(toFile: host.directory + "/script", atomically: true, encoding: .utf8)
    ProgramCall(["/usr/bin/install", host.directory + "/script", host.directory + "/git"], within: .seconds(10))
    let artifact = Artifact(source: "git::https://ada:hush%40@h:8443/r", destination: "local")
    host.perform(.hook(TaskID(allocation: RunnerHost.allocation, task: "t"), .download(artifact)))
    #expect(host.wait(seconds: Self.fetchSeconds) { !host.reports.isEmpty })
    #expect(host.text("t/local/arguments").hasSuffix("-- https://h:8443/r .\n"))
    #expect(host.text("t/local/h:8443").contains("username=ada\npassword=hush@\n"))
    for name in ["arguments", "other"] { #expect(!host.text("t/local/" + name).contains("hush")) }
  }

  @Test(arguments: ["https://a:b@h=x/r", "https://a:b%0Ac@h/r", "https://a@/r"])
  func `a login that git would misread is refused`(url: String) {
    #expect(throws: TaskFailure.self) { try GitLogin(in: url) }
  }

  @Test(arguments: ["https://h/r@v1", "git@h:u/r.git", "ssh://git@h/r"])
  func `other git sources have no login`(url: String) throws { #expect(try GitLogin(in: url) == nil) }
}
