import Foundation
import Reactor
import Testing

@testable import Runner

@Suite struct ExecLaunchTests {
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
