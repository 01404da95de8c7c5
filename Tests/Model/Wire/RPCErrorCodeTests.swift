import Testing
import Wire

@Suite struct RPCErrorCodeTests {
  @Test(arguments: RPCErrorCode.allCases) func `a code survives being relayed`(code: RPCErrorCode) {
    #expect(RPCErrorCode(parsing: code.rawValue) == code)
    #expect(RPCErrorCode(parsing: "rpc error: job \"a\": \(code.rawValue): details") == code)
  }

  @Test(arguments: RPCErrorCode.allCases) func `a quoted name is no code`(code: RPCErrorCode) {
    #expect(RPCErrorCode(parsing: "invalid name \"\(code.rawValue)\"") == nil)
    #expect(RPCErrorCode(parsing: "invalid name \"a\\\" \(code.rawValue)\"") == nil)
  }

  @Test func `the first phrase counts, except in a denial`() {
    #expect(RPCErrorCode(parsing: "No cluster leader: leadership lost while committing log") == .noLeader)
    #expect(RPCErrorCode(parsing: "node not found: Permission denied") == .permissionDenied)
  }

  @Test func `only the end of a text makes it a denial`() {
    #expect(RPCErrorCode(parsingDenial: "rpc error: ACL token not found") == .tokenNotFound)
    #expect(RPCErrorCode(parsingDenial: "Permission denied is not a valid name") == nil)
  }

  @Test func `only the start of a text gives it a status`() {
    #expect(CodedError(404, "a,b").text == "RPC Error:: 404,a,b")
    #expect(CodedError(parsing: "RPC Error:: 404,a,b") == CodedError(404, "a,b"))
    #expect(CodedError(parsing: "invalid name RPC Error:: 404,a") == nil)
  }
}
