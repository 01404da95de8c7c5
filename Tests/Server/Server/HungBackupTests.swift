import Archive
import Base
import Server
import Testing

@Suite struct HungBackupTests {
  /// The test's server never carries out work on it.
  private struct UnreachableStore: BackupStore {
    private struct Reached: Error {}

    func path(of name: String) -> String { name }
    func names() throws -> [String] { throw Reached() }
    func read(_ name: String) throws -> Spool { throw Reached() }
    func write(_ name: String, about bytes: Int, content: ((RawSpan) throws -> Void) throws -> Void) throws {
      throw Reached()
    }
    func rename(_ name: String, to other: String) throws { throw Reached() }
    func remove(_ name: String) throws { throw Reached() }
    func authority() throws -> String? { throw Reached() }
    func runCopyCommand(_ name: String) throws { throw Reached() }
  }

  @Test func `backups become overdue if their directory hangs from the start`() throws {
    let server = try LoneServer { $0.backupStore = UnreachableStore() }
    server.isBackupDirectoryHung = true
    server.pass(.seconds(10))
    #expect(server.metrics().contains("nomad_backup_healthy 1"))
    server.pass(.minutes(31))
    #expect(server.metrics().contains("nomad_backup_healthy 0"))
  }
}
