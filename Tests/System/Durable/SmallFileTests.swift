import Durable
import Foundation
import Testing

@Suite struct SmallFileTests {
  @Test func `a replacement follows no link at its temporary name`() throws {
    let directory = try TemporaryDirectory()
    defer { withExtendedLifetime(directory) {} }
    let other = SmallFile(directory.path + "/other")
    let file = SmallFile(directory.path + "/file")
    try other.replace([1])
    try FileManager.default.createSymbolicLink(atPath: file.path + ".tmp", withDestinationPath: other.path)
    #expect(throws: DurableError.self) { try file.replace([2]) }
    try file.replaceWithDirectoryOwner([2])
    #expect(try other.read() == [1])
    #expect(try file.read() == [2])
  }
}
