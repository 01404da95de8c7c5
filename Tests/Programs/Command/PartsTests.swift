import HTTP
import Testing

@testable import nomad

@Suite struct PartsTests {
  @Test func `the server's own reason comes first`() {
    let metrics: JSONValue = [
      "Reason": "3 nodes have 4000 MHz, none has 9000 MHz left", "NodesEvaluated": 3, "NodesExhausted": 3,
      "DimensionExhausted": ["cpu": 3],
    ]
    #expect(
      PlacementMetrics(AllocationMetricsView(json: metrics)).reasons == [
        "3 nodes have 4000 MHz, none has 9000 MHz left", "Resources exhausted on 3 nodes",
        "Dimension \"cpu\" exhausted on 3 nodes",
      ])
  }

  @Test func `only running allocations count against a node's resources`() throws {
    func allocation(_ status: String) -> JSONValue {
      let task: JSONValue = ["Cpu": ["CpuShares": 50], "Memory": ["MemoryMB": 16]]
      return [
        "ID": "a", "ClientStatus": .string(status),
        "AllocatedResources": [
          "Shared": ["DiskMB": 300], "Tasks": ["x": task, "y": task, "before": task],
          "TaskLifecycles": ["before": ["Hook": "prestart"]],
        ],
      ]
    }
    let usage = #"{"ResourceUsage":{"CpuStats":{"TotalTicks":7.5},"MemoryStats":{"RSS":1024}}}"#
    let client = APIClient(
      address: try Address(Address.default),
      transport: { _, _ in HTTPResponse(status: 200, headers: [], body: Array(usage.utf8)) })
    let use = NodeUsage(
      of: ["running", "failed", "pending", "unknown", "running"].map(allocation).map(AllocationView.init), client)
    #expect(use.allocated == NodeUsage.Amount(cpu: 200, memory: 64 << 20, disk: 600 << 20))
    #expect(use.used == NodeUsage.Amount(cpu: 14, memory: 2048))
  }

  @Test(arguments: [
    ("-task t ab ls -h", ["ab", "ls", "-h"]), ("-i=false ab -- x", ["ab", "--", "x"]), ("-i -- ab ls", ["ab", "ls"]),
  ])
  func `options for the executed program are passed through`(line: String, arguments: [String]) throws {
    let flags = try AllocationExecCommand.make().flags(line.split(separator: " ").map(String.init))
    #expect(flags.arguments == arguments)
  }

  @Test func `frames of a followed file may be split anywhere`() {
    let stream = Array(#"{}{"Data":"aGVsbG8K","File":"a}\"{","Offset":6}{}{"Data":"d29ybGQK"}{}"#.utf8)
    for size in 1...stream.count {
      var frames = StreamFrames()
      var content: [UInt8] = []
      for start in stride(from: 0, to: stream.count, by: size) {
        content += frames.content(of: Array(stream[start..<min(start + size, stream.count)]))
      }
      #expect(String(decoding: content, as: UTF8.self) == "hello\nworld\n")
    }
  }

  @Test(arguments: [(1, "c\n"), (2, "b\nc\n"), (3, "a\nb\nc\n"), (9, "a\nb\nc\n")])
  func `the last lines are kept`(count: Int, text: String) {
    #expect(String(decoding: lastLines(count, of: Array("a\nb\nc\n".utf8)), as: UTF8.self) == text)
  }

  @Test(
    arguments: [
      (0, "0s ago"), (65, "1m5s ago"), (120, "2m ago"), (11_045, "3h4m ago"), (-18, "18s from now"),
      (2_851_200, "1mo3d ago"),
    ] as [(Int64, String)])
  func `ages have at most two units`(seconds: Int64, text: String) {
    let second: Int64 = 1_000_000_000
    #expect(Timestamp(nanoseconds: 1_797_000_000 * second).age(at: (1_797_000_000 + seconds) * second) == text)
  }

  @Test(
    arguments: [
      (0.24572, "0.246"), (-0.39280, "-0.393"), (0.07331, "0.0733"), (-1.0, "-1"), (0.0, "0"), (0.23, "0.23"),
    ] as [(Double, String)])
  func `scores have three digits`(number: Double, text: String) { #expect(number.threeSignificantDigits == text) }
}
