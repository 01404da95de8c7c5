import Testing

/// `server detach`.
@Suite struct DetachCommandTests {
  private static func member(_ name: String, _ region: String, _ tags: String = #","nomadd":"1""#) -> String {
    #"{"Name":"\#(name).\#(region)","Addr":"10.0.0.1","Port":4648,"Status":"alive","#
      + #""Tags":{"region":"\#(region)"\#(tags)}}"#
  }

  private func bench() -> CommandBench {
    let members = [
      Self.member("s1", "global"), Self.member("s2", "global", ""), Self.member("d1", "dev"), Self.member("d2", "dev"),
    ]
    return CommandBench([
      "GET /v1/agent/members": #"{"ServerRegion":"global","Members":[\#(members.joined(separator: ","))]}"#,
      "PUT /v1/agent/detach?from=dev": "", "PUT /v1/agent/detach?from=dev&undo=true": "",
      "PUT /v1/agent/detach?from=west": "",
    ])
  }

  @Test func `lists the servers it forgets and those that stay in both pools`() {
    var bench = bench()
    #expect(bench.run("server detach dev") == 0)
    #expect(bench.output == "forgotten: d1.dev\nforgotten: d2.dev\n")
    #expect(
      bench.errors
        == "s2.global does not run nomadd and stays in both pools, so the regions "
        + "will merge again until nomadd replaces it\n"
    )
    #expect(bench.sent.last == "PUT /v1/agent/detach?from=dev")
  }

  @Test func `a dry run changes nothing`() {
    var bench = bench()
    #expect(bench.run("server detach -dry-run dev") == 0)
    #expect(bench.output == "would be forgotten: d1.dev\nwould be forgotten: d2.dev\n")
    #expect(bench.sent.allSatisfy { $0.hasPrefix("GET ") })
  }

  @Test func `a detach can be undone`() {
    var bench = bench()
    #expect(bench.run("server detach -undo dev") == 0)
    #expect(bench.output == "allowed again: dev\n")
  }

  @Test func `refuses the agent's own region and accepts an unknown one`() {
    var bench = bench()
    #expect(bench.run("server detach global") == 1)
    #expect(bench.errors.hasPrefix("global is this agent's own region"))
    #expect(bench.run("server detach west") == 0)
    #expect(bench.output == "no known servers in region west; new ones will be refused\n")
    #expect(bench.run("server detach") == 1)
  }
}
