import Base
import JSON
import Server
import Testing
import Wire

@Suite struct RequestLimitTests {
  private let server: LoneServer

  init() throws { server = try LoneServer() }

  @Test(arguments: [RPCMethod.jobRegister, .jobDeregister, .nodeUpdateStatus, .nodeList, .statusPing])
  func `no method takes an overlong key, name or option`(method: RPCMethod) throws {
    let long = String(repeating: "x", count: 300_000)
    for (key, value) in [(long, ""), ("Namespace", long), ("AuthToken", long), ("JobID", long)] {
      var fields: JSONObject = ["Before": ["a": [1, []]]]
      fields[key] = .string(value)
      #expect(try server.refusal(method, fields).contains("a name or option of the request has 300000 bytes"))
    }
  }

  @Test func `text outside ASCII is limited at any depth`() throws {
    let text = JSONValue.string(String(repeating: "語", count: 400_000))
    _ = try server.call(.jobRegister, registration("web", ["Meta": ["a": text]]))
    let refusal = try server.refusal(.jobRegister, registration("web", ["Meta": ["a": text, "b": text]]))
    #expect(refusal.contains("the text outside ASCII has 2400000 bytes"))
  }

  @Test func `a value that would be stored with other bytes is refused`() throws {
    func variable(_ value: String) -> JSONObject {
      ["Op": "set", "Var": ["Path": "a", "Items": ["key": .string(value)]]]
    }
    _ = try server.call(.variablesApply, variable(String(repeating: "\u{301}", count: 63)))
    let run = String(repeating: "\u{301}", count: 65)
    for value in [run, run.streamSafe] {
      #expect(try server.refusal(.variablesApply, variable(value)).contains("64 combining marks"))
    }
  }

  @Test func `a chunk of a stream is decoded only when it is complete and has few values`() {
    func failure(_ bytes: [UInt8]) -> WireError? {
      let reader = MessagePackReader(bytes.bytes)
      do throws(WireError) { try reader.requireCompleteChunk() } catch { return error }
      return nil
    }
    let chunk = StreamChunk(payload: [UInt8](repeating: 1, count: 1000)).packed
    var wide: [UInt8] = []
    wide.packMapHeader(33)
    #expect(failure(chunk) == nil)
    #expect(failure(Array(chunk.dropLast())) == .truncated)
    #expect(failure(wide) == .tooLarge)
  }

  @Test func `a registration repeats neither its node nor its links`() throws {
    let server = try LoneServer()
    var node: JSONObject = [
      "ID": LoneServer.nodeID, "SecretID": "s", "Name": "n", "Datacenter": "d", "Attributes": ["a": "b"],
      "Links": ["a": "b"],
    ]
    var request: JSONObject = ["Node": .object(node)]
    _ = try server.call(.nodeRegister, request)
    let members = request.members
    request.members += members
    #expect(throws: RPCErrorMessage.self) { try server.call(.nodeRegister, request) }
    let links = node.members.filter { $0.name == "Links" }
    node.members += links
    #expect(throws: RPCErrorMessage.self) { try server.call(.nodeRegister, ["Node": .object(node)]) }
  }

  @Test(arguments: [RPCMethod.jobDispatch, .nodeEmitEvents, .nodeUpdateAllocation, .serviceRegistrationUpsert])
  func `a request with very many small values is not decoded`(method: RPCMethod) throws {
    let list = JSONValue.array([JSONValue](repeating: .null, count: 70_000))
    #expect(try server.refusal(method, ["Lists": .array([list, list, list])]).contains("too many entries"))
  }

  @Test func `the name of a method is cut short`() throws {
    let name = String(repeating: "x", count: 1000)
    var bytes: [UInt8] = []
    RPCRequestHeader.encode(method: name, sequence: 1, into: &bytes)
    StreamingHeader.encode(method: name, into: &bytes)
    var reader = MessagePackReader(bytes.bytes)
    let lengths = [try RPCRequestHeader(&reader).method.count, try StreamingHeader.decodeMethod(&reader).count]
    #expect(lengths == [256, 256])
  }

  @Test func `a message with too many values is refused before they arrive`() throws {
    var bytes: [UInt8] = []
    bytes.packArrayHeader(100)
    var scanner = MessagePackScanner(values: 1)
    let isComplete = try scanner.advance(over: bytes.bytes, limit: 1000, valuesMax: 100)
    #expect(!isComplete)
    bytes.packArrayHeader(1)
    #expect(throws: WireError.tooLarge) { try scanner.advance(over: bytes.bytes, limit: 1000, valuesMax: 100) }
  }
}
