import HTTP
import Testing

@testable import nomad

@Suite struct RetriesTests {
  /// Returns the hosts that one request has gone to, and its status; nil if it got none. Each entry of `script` is an
  /// attempt's outcome, and the last one repeats.
  private func send(_ method: String, _ script: [String], servers: Int = 1) throws -> (hosts: [String], status: Int?) {
    let addresses = try ["http://a", "http://b"].map { try Address($0) }
    let retries = Retries()
    retries.watch(Retries.Way(address: addresses[0]), others: servers - 1) {
      Retries.Way(address: $0.address == addresses[0] ? addresses[1] : addresses[0])
    }
    var system = LocalSystem.real
    system.pause = { _ in }
    var hosts: [String] = []
    let request = OutgoingRequest(method: method, address: addresses[0], target: "/v1/jobs")
    let response = try? retries.exchange(
      request, nil,
      over: { request, _ throws(TransportError) in
        let outcome = script[min(hosts.count, script.count - 1)]
        hosts.append(request.address.host)
        if outcome == "refused" { throw TransportError(text: outcome, code: .connectionFailed) }
        if outcome == "EOF" { throw TransportError(text: outcome) }
        return HTTPResponse(status: outcome == "ok" ? 200 : 500, headers: [], body: Array(outcome.utf8))
      }, system)
    return (hosts, response?.status)
  }

  @Test func `a request that has had no effect goes to the next server`() throws {
    for failure in ["refused", "No cluster leader"] {
      #expect(try send("PUT", [failure, "ok"], servers: 2) == (["a", "b"], 200))
    }
  }

  @Test func `a write that may have taken effect is not repeated, and a read is`() throws {
    for failure in ["EOF", "leadership lost while committing log"] {
      #expect(try send("PUT", [failure, "ok"], servers: 2).hosts == ["a"])
      #expect(try send("GET", [failure, "ok"], servers: 2).status == 200)
    }
  }

  @Test func `a wrong address fails at once, and a lasting error in the end`() throws {
    #expect(try send("GET", ["refused"]) == (["a"], nil))
    let lasting = try send("GET", ["Not ready to serve consistent reads"])
    #expect(lasting.hosts.count == 41 && lasting.status == 500)
  }
}
