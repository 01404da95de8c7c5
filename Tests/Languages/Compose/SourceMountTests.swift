import Compose
import JSON
import Testing

@Suite struct SourceMountTests {
  private func convert(_ services: String, state: ComposeHost.SourceState? = nil) throws -> Converted {
    let files = ["Dockerfile": "FROM a\nCOPY . .", "Other": "FROM b\nCOPY . ."]
    return try Converted("services: {\(services)}", files) { $0.sourceStates["a"] = state }
  }

  @Test(arguments: [
    ("a: {build: ., volumes: ['.:/a:ro']}", [""]), ("a: {build: ., volumes: ['.:/build']}", ["sources sources:/build"]),
    (
      "a: {build: ., volumes: ['.:/a', /a/node_modules, /tmp]}",
      ["a-own:/a/node_modules\na-own:/tmp\nsources sources:/a"]
    ),
    (
      "a: {build: ., volumes: ['.:/a']}, b: {build: ., volumes: ['.:/a:ro']}",
      ["sources sources:/a", "sources ro sources:/a"]
    ),
    (
      "a: {build: ., volumes: ['.:/a']}, b: {build: {dockerfile: Other}, volumes: ['.:/a']}",
      ["mixed sources:/a", "mixed sources:/a"]
    ),
    (
      "a: {image: a, volumes: ['.:/b:ro']}, b: {build: ., volumes: ['.:/a']}",
      ["guest ro sources:/b", "mixed sources:/a"]
    ),
  ])
  func `sources that any service may write to are one volume`(services: String, lines: [String]) throws {
    let converted = try convert(services)
    #expect(converted.groups.map { $0["Tasks"]?.array?.first?["Meta"]?["nomadd_kept"]?.string ?? "" } == lines)
    #expect(converted.result.volumes.count { $0.name == "shop-sources" } == (lines == [""] ? 0 : 1))
    #expect(converted.result.notes.contains { $0.contains("stays on one host") } == (lines != [""]))
  }

  @Test(
    arguments: [
      (nil, false, true), (.holdsData, false, false), (.holdsData, true, true), (.awaitsTakeover, true, false),
    ] as [(ComposeHost.SourceState?, Bool, Bool)])
  func `only data costs the canary`(state: ComposeHost.SourceState?, startsFirst: Bool, hasCanary: Bool) throws {
    let order = startsFirst ? ", deploy: {update_config: {order: start-first}}" : ""
    let converted = try convert("a: {build: ., x-host: 'a:1', volumes: ['.:/a', /a/vendor]\(order)}", state: state)
    #expect((converted.groups[0]["Update"]?["Canary"]?.integer == 1) == hasCanary)
  }

  @Test(arguments: [("", "b:started"), (", depends_on: [a]", nil)] as [(String, String?)])
  func `a guest starts after the sources are there, unless that makes a cycle`(line: String, after: String?) throws {
    let converted = try convert("a: {image: a, volumes: ['.:/a']}, b: {build: ., volumes: ['.:/a']\(line)}")
    #expect(converted.groups[0]["Meta"]?["nomadd_after"]?.string == after)
  }
}
