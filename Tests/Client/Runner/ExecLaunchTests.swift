import Foundation
import Reactor
import Testing

@testable import Runner

@Suite struct ExecLaunchTests {
  @Test func `a mounted file keeps the restrictions of its file system`() {
    #expect(ExecMounts.fileOptions(keeping: 0x1000) == ["bind", "ro"])
    #expect(ExecMounts.fileOptions(keeping: 0x1006) == ["bind", "ro", "nosuid", "nodev"])
    #expect(ExecMounts.fileOptions(keeping: 0x8) == ["bind", "ro", "noexec"])
  }

  /// Neither runtime deletes anything. `true` still knows the container, and `false` cannot read its state.
  @Test(arguments: [true, false]) func `a container's state is kept only if it is readable`(isReadable: Bool) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let container = host.directory + "/container"
    try FileManager.default.createDirectory(atPath: container, withIntermediateDirectories: true)
    let arguments = ["/bin/\(isReadable)", host.directory, "container", "run"]
    ProgramCall(["/bin/sh", "-c", ExecLaunch.replacementScript] + arguments, within: .seconds(10))
    #expect(FileTree.isDirectory(container) == isReadable)
  }
}
