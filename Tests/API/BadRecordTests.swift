import Base
import JSON
import Testing
import Wire

@testable import API

@Suite struct BadRecordTests {
  @Test func `a value of the wrong type does not fail its list`() throws {
    let bad: JSONValue = ["JobVersion": .unsigned(1 << 63), "TaskStates": ["t": ["Events": [["Time": "soon"], 5]]]]
    var bytes: [UInt8] = []
    JSONValue.array([bad, ["ID": "good"]]).pack(into: &bytes)
    var converter = ReplyConverter(pretty: false, reserving: 64)
    try converter.convert(bytes.bytes, at: 0, as: .rows(Shapes.allocationStub))
    let list = try #require(try JSONValue(parsing: converter.finish()).array)
    #expect(list.last?["ID"] == "good")
    #expect(list.first?["JobVersion"] == .unsigned(1 << 63))
    #expect(list.first?["TaskStates"]?["t"]?["Events"]?.array?.map { $0["Time"] } == [0, 0])
  }
}
