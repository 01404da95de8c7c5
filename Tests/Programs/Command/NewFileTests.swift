import Glibc
import Testing

@testable import nomad

@Suite struct NewFileTests {
  @Test func `a secret does not go into a file that was prepared under the temporary name`() throws {
    let path = "/tmp/new-file-\(UInt64.random(in: .min ... .max))"
    let prepared = path + ".prepared"
    try writeFile(prepared, [], mode: 0o666)
    let linked = unsafe symlink(prepared, path + ".tmp")
    #expect(linked == 0)
    try writeFile(path, [1])
    #expect(try readFile(prepared).isEmpty)
    #expect(try readFile(path) == [1])
    try removeFile(path)
    try removeFile(prepared)
  }
}
