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
}
