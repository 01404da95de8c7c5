import Base
import Foundation
import SQLite
import Testing

@Suite final class HistoryFileTests {
  private let folder = NSTemporaryDirectory() + "history-\(UUID())"
  private var path: String { folder + "/notes.db" }

  init() throws { try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true) }
  deinit { try? FileManager.default.removeItem(atPath: folder) }

  private func open() -> HistoryFile {
    HistoryFile(path: path, schema: "CREATE TABLE IF NOT EXISTS notes (text)", bytesMax: 256 << 10)
  }

  private func add(_ text: String, to file: HistoryFile) throws {
    try file.write { try $0.run("INSERT INTO notes VALUES (?)", [.text(text)]) }
  }

  private func notes(_ file: HistoryFile) throws -> [String] {
    var notes: [String] = []
    try file.read(within: .seconds(60)) { try $0.run("SELECT text FROM notes") { notes.append($0.text(0)) } }
    return notes
  }

  @Test func `rows outlive the process, and only the owner can read them`() throws {
    try add("first", to: open())
    let file = open()
    #expect(try notes(file) == ["first"] && file.takeWarning() == nil)
    for name in [path, path + "-wal"] {
      #expect(try FileManager.default.attributesOfItem(atPath: name)[.posixPermissions] as? Int == 0o600)
    }
  }

  @Test func `a write beyond the bound is undone, and deleting makes room`() throws {
    let (file, large) = (open(), String(repeating: "x", count: 150_000))
    try add(large, to: file)
    #expect(throws: SQLiteError.full) { try self.add(large, to: file) }
    try file.write { try $0.run("DELETE FROM notes") }
    try add(large, to: file)
    #expect(try notes(file).count == 1)
  }

  @Test func `an endless query is ended`() {
    let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n"
    #expect(throws: SQLiteError.timedOut) { try self.open().read(within: .milliseconds(20)) { try $0.run(endless) } }
  }

  @Test(arguments: [0, 4096] as [UInt64])
  func `a damaged file is set aside with one warning`(offset: UInt64) throws {
    try add("lost", to: open())
    let handle = try FileHandle(forWritingTo: URL(filePath: path))
    try handle.seek(toOffset: offset)
    try handle.write(contentsOf: Data(repeating: 0xAB, count: 4096))
    try handle.close()
    let file = open()
    try add("new", to: file)
    #expect(try notes(file) == ["new"] && FileManager.default.fileExists(atPath: path + ".damaged"))
    #expect(file.takeWarning()?.contains("is damaged") == true && file.takeWarning() == nil)
  }

  @Test func `a deleted file is begun anew`() throws {
    let file = open()
    try add("lost", to: file)
    try FileManager.default.removeItem(atPath: path)
    try add("new", to: file)
    #expect(try notes(file) == ["new"])
  }
}
