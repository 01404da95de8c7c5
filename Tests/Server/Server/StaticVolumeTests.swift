import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

@Suite struct StaticVolumeTests {
  @Test func `backups take the static volume that a job writes to, until it is excluded`() throws {
    let repository = MemoryRepository()
    let server = try LoneServer { ($0.repositoryTool, $0.backupStore) = (repository, repository) }
    var offered = JSONObject()
    for name in ["written", "read", "unused"] { offered[name] = ["Name": .string(name), "Path": .string("/" + name)] }
    try server.addNode(isOurs: true, volumes: .object(offered))
    let requests: JSONValue = [
      "a": ["Name": "a", "Type": "host", "Source": "written"],
      "b": ["Name": "b", "Type": "host", "Source": "read", "ReadOnly": true],
    ]
    try server.run(group: ["Volumes": requests])
    func statics() -> [VolumeHistory] { BackupCatalog(server.state).histories().filter { $0.kind == .static } }
    #expect(statics().isEmpty)

    _ = try server.call(.variablesApply, ["Op": "set", "Var": ["Path": "a", "Items": ["a": "b"]]])
    _ = try server.call(.nomaddConfigureBackups, ["Location": "/r", "Password": "horse"])
    let found = try #require(statics().first)
    #expect(statics().map(\.volume.config.name) == ["written"])
    var schedule = BackupSchedule()
    let duties = schedule.duties(BackupCatalog(server.state), isReadOnly: false, isBackingUp: false, at: server.now)
    #expect(duties.contains { $0.change == VolumeChange(.backup, of: found.id) })

    _ = try server.call(.nomaddChangeVolume, ["Action": "exclude", "VolumeID": .string(found.id)])
    server.pass(.seconds(5))
    #expect(statics().map(\.id) == [found.id] && statics().allSatisfy(\.isExcluded))
  }
}
