import Client
import Foundation
import Reactor
import Testing
import Workload

@testable import Runner

@Suite struct DiskArchiveTests {
  private static let id = RunnerHost.task("t", "").id

  private func shell(_ script: String, in directory: String, input: [UInt8] = []) throws -> String {
    let run = ProgramCall(["sh", "-ec", "cd \"$0\"; " + script, directory], input: input)
    try #require(run.isSuccess, "\(run.errors)")
    return String(decoding: run.output, as: UTF8.self)
  }

  /// `meanwhile` is called with each piece of the archive.
  private func archive(_ directory: TaskDirectory, meanwhile: @escaping ([UInt8]) -> Void = { _ in }) throws -> [UInt8]
  {
    var bytes: [UInt8] = []
    var archive = DiskArchive {
      bytes += $0
      meanwhile($0)
      return true
    }
    try archive.write(directory.tree, tasks: ["t"])
    return bytes
  }

  @Test func `a disk is unpacked as it was`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = TaskDirectory(host.directory + "/alloc", Self.id)
    try directory.build([])
    let fill = #"""
      cd t/local; long=$(printf '%0200d' 7); odd=$(printf 'a\377b')
      mkdir -p "$long/$odd" empty; seq 40000 >"$long/$odd/file"; ln "$long/$odd/file" second; : >"$odd"
      ln -s "/$long/$odd" link; mkfifo pipe; chmod 640 second; touch -d 1960-01-01 "$odd"
      for length in $(seq 85 95); do echo $length >$(printf "%0${length}d" 1); done; echo shared >../../alloc/data/f
      """#
    _ = try shell(fill, in: directory.allocation)
    let describe = #"""
      find alloc/data t/local -printf '%p %y %m %U %n %l %TF\n' | sort | od -c
      find alloc/data t/local -type f -exec cksum {} + | sort
      """#
    let unpack = "mkdir copy; cd copy; LC_ALL=C.UTF-8 bsdtar -xpf -; "
    #expect(
      try shell(unpack + describe, in: host.directory, input: try archive(directory))
        == shell(describe, in: directory.allocation))
  }

  @Test func `a directory that becomes a link while it is archived leads nowhere else`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = TaskDirectory(host.directory + "/alloc", Self.id)
    try directory.build([.init(path: "local/inner/file", bytes: Array("inside".utf8))])
    _ = try shell("mkdir other; echo outside >other/file", in: host.directory)
    let inner = host.path("t/local/inner")
    let bytes = try archive(directory) { [other = host.directory + "/other"] piece in
      guard piece.starts(with: "t/local/inner/\0".utf8) else { return }
      #expect(unsafe rename(inner, other + ".moved") == 0)
      #expect(unsafe symlink(other, inner) == 0)
    }
    #expect(FileBytes.read(inner + "/file") == "outside\n")
    #expect(try shell("bsdtar -xOf -", in: "/", input: bytes) == "inside")
  }

  @Test func `a file that shrinks while it is archived fails the archive`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = TaskDirectory(host.directory + "/alloc", Self.id)
    try directory.build([.init(path: "local/file", bytes: [1, 2, 3])])
    let file = host.path("t/local/file")
    let failure = #expect(throws: TaskFailure.self) {
      try archive(directory) { if $0.starts(with: "t/local/file".utf8) { writeFile(file, with: []) } }
    }
    #expect(failure?.text == "\"t/local/file\" has shrunk meanwhile")
  }
}
