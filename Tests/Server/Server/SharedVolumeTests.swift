import Base
import JSON
import Testing
import Wire

@Suite struct SharedVolumeTests {
  private let server: LoneServer

  init() throws { server = try LoneServer() }

  private func warns(_ group: JSONObject, volume: JSONObject = [:]) throws -> Bool {
    var volume = volume
    volume["Name"] = "v"
    volume["Type"] = "host"
    volume["Source"] = "data"
    var group = group
    group["Volumes"] = ["v": .object(volume)]
    let reply = try server.call(.jobRegister, registration("db", ["Type": "service"], group: group))
    return (reply["Warnings"]?.string ?? "").contains("corrupts a database")
  }

  @Test func `a second writer to a volume gets a warning`() throws {
    #expect(try warns(["Count": 2]))
    #expect(try warns(["Count": 2], volume: ["Sticky": true]))
    #expect(try warns(["Count": 1, "Update": ["Canary": 1]]))
  }

  @Test func `writers that cannot meet, or are meant to, get no warning`() throws {
    #expect(try !warns(["Count": 1]))
    #expect(try !warns(["Count": 2], volume: ["ReadOnly": true]))
    #expect(try !warns(["Count": 2], volume: ["PerAlloc": true]))
    #expect(try !warns(["Count": 2], volume: ["AccessMode": "single-node-multi-writer"]))
    #expect(try !warns(["Count": 2, "Constraints": [["Operand": "distinct_hosts"]]]))
    #expect(try !warns(["Count": 2, "Networks": [["ReservedPorts": [["Label": "pg", "Value": 5432]]]]]))
  }
}
