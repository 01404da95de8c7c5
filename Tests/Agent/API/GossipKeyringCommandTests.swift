import Testing

/// `operator gossip keyring`.
@Suite struct GossipKeyringCommandTests {
  @Test(arguments: ["list", "remove AAAA"]) func `a failed server is named as skipped`(action: String) {
    let line = "operator gossip keyring " + action
    var bench = CommandBench([
      "GET /v1/agent/keyring/list": #"{"Keys":{"AAAA":2}}"#, "PUT /v1/agent/keyring/remove": "{}",
    ])
    #expect(bench.run(line) == 0)
    #expect(bench.errors.contains("the check for them has not worked"))
    bench.answers["GET /v1/agent/members"] = (200, CommandTests.members)
    #expect(bench.run(line) == 0)
    #expect(bench.errors.contains("were skipped: s2.global."))
    bench.answers["GET /v1/agent/members"] = (200, CommandTests.members.replacing("failed", with: "alive"))
    #expect(bench.run(line) == 0)
    #expect(bench.errors.isEmpty)
  }
}
