import Client
import Testing

@testable import Runner

@Suite struct CheckProbeTests {
  static let answers: [(String, CheckOutcome?)] = [
    ("HTTP/1.1 200 OK\n", .answered(status: 200, body: "")),
    ("HTTP/1.0 200 OK\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\na", .answered(status: 200, body: "")),
    ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 503 No\r\n\r\nbusy", .answered(status: 503, body: "busy")),
    ("HTTP/1.1 500 No\r\n\r\nHTTP/1.1 200 OK\r\n", .answered(status: 500, body: "HTTP/1.1 200 OK\r\n")),
    ("HTTP/1.1 100 Continue\r\n\r\n", nil), ("HTTP/1.1 20", nil), ("SSH-2.0\r\nHTTP/1.1 200 OK\r\n", nil), ("", nil),
  ]

  @Test(arguments: answers) func `only the first final status counts`(answer: String, outcome: CheckOutcome?) {
    #expect(CheckProbe.outcome(ofHTTP: Array(answer.utf8)) == outcome)
  }
}
