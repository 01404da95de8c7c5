import Compose
import Foundation
import Testing

extension ComposeKey {
  /// A file that gives this key a value, beside what the key needs in order to be read.
  func sample(_ value: String) -> (yaml: String, others: [String: String]) {
    let parts = path.split(separator: ".").map { $0 == "*" ? "web" : String($0) }
    var text = value
    for (index, part) in parts.enumerated().reversed() {
      let entry = Self.entries[parts[..<index].dropFirst(2).joined(separator: ".")]
      let isFile =
        index == 2 && ["secrets", "configs"].contains(parts[0]) && !["environment", "content"].contains(part)
      let beside = (entry ?? (isFile ? ["file": "s"] : [:])).filter { $0.key != part }
      text = "{" + (beside.map { "\($0): \($1)" }.sorted() + ["\(part): \(text)"]).joined(separator: ", ") + "}"
      if entry != nil { text = "[\(text)]" }
    }
    let named = ["networks": "networks: {web: }\n", "models": "models: {web: {model: a}}\n"]
    let base =
      "services: {web: {image: a, healthcheck: {test: a}}}\nvolumes: {v: {}}\n"
      + (parts.dropFirst(2).first.flatMap { named[$0] } ?? "")
    return (base + "secrets: {s: {file: s}}\nconfigs: {s: {file: s}}", ["compose.override.yaml": text, "s": "text"])
  }

  private static let entries = [
    "ports": ["target": "1"], "volumes": ["type": "volume", "source": "v", "target": "/v"], "secrets": ["source": "s"],
    "configs": ["source": "s"], "env_file": ["path": "s"], "gpus": ["count": "1"],
    "build.secrets": ["source": "s"],
    "deploy.resources.reservations.devices": ["driver": "nvidia", "capabilities": "[gpu]"],
  ]
}

@Suite struct KeyTableTests {
  private static let document = URL(filePath: #filePath).deletingLastPathComponent()
    .appending(path: "../../../docs/reference/compose.md")

  /// The notes, or the refusal.
  private func outcome(_ sample: (yaml: String, others: [String: String])) -> (text: String, isRefused: Bool) {
    do { return (try Converted(sample.yaml, sample.others).result.notes.joined(separator: "\n"), false) } catch {
      return ("\(error)", true)
    }
  }

  @Test func `each value has the fate that the table gives it`() {
    // These need a second service, and the options are no keys.
    for key in ComposeKey.all where !key.path.contains("depends_on") && !key.path.hasSuffix("(option)") {
      let named = key.values.flatMap { group, fate in group.split(separator: " ").map { (String($0), fate) } }
      for (value, fate) in named + (key.fate == .honoured ? [] : key.otherValue.map { [($0, key.fate)] } ?? []) {
        let (text, isRefused) = outcome(key.sample(value))
        let last = key.path.split(separator: ".").last ?? ""
        let isRight =
          switch fate {
          case .honoured, .moot: !isRefused && !text.contains("\(last) is left out")
          case .leftOut(let remedy):
            !isRefused && text.contains("\(last) is left out." + (remedy.isEmpty ? "" : " " + remedy))
          case .differs(let sentence): text.contains(sentence)
          case .refused(let remedy): isRefused && text.contains(remedy)
          }
        #expect(isRight, "\(key.path): \(value): \(text)")
      }
    }
  }

  @Test func `a key that the table lacks is refused at every level`() {
    let parents = Set(ComposeKey.all.filter { $0.fate == .honoured }.map(\.path))
    for key in ComposeKey.all where parents.contains(key.path) {
      guard
        ComposeKey.all.contains(where: { $0.path.hasPrefix(key.path + ".") && !$0.path.hasPrefix(key.path + ".*") }),
        !key.path.hasSuffix("extends"), !key.path.hasSuffix("env_file"), key.path != "include"
      else { continue }
      #expect(
        outcome(key.sample(key.takesList ? "[{mistake: 1}]" : "{mistake: 1}")).text.contains("has no key mistake"),
        "\(key.path)")
    }
  }

  @Test(arguments: [
    ("volumes: ['./a:/a:rshared']", "An option in volumes cannot be converted"),
    ("ports: [1/sctp]", "Only TCP and UDP"),
    ("depends_on: {web: {condition: soon}}", "takes service_started"), ("platform: a/b", "its own processor"),
    ("volumes: ['./a:/secrets']", "cannot mount /secrets"), ("tmpfs: /local/", "cannot mount /local"),
    ("volumes: ['./data:/alloc']", "cannot mount /alloc"),
  ])
  func `a value inside a key has its fate too`(line: String, expected: String) {
    #expect(outcome(("services:\n  web:\n    image: a\n    \(line)", ["a/b": "c"])).text.contains(expected))
  }

  @Test func `each of Compose's variables is acted on or noted`() throws {
    let settings = ["COMPOSE_COMPATIBILITY": "1", "COMPOSE_FILES": "a", "COMPOSE_ANSI": "never"]
    let notes = try Converted("services: {a: {image: a}}") { $0.environment = settings }.result.notes
    #expect(notes.map { $0.split(separator: " ")[1] } == ["COMPOSE_COMPATIBILITY", "COMPOSE_FILES"])
  }

  private static func rows(_ keys: [ComposeKey], without prefix: String = "") -> String {
    func words(_ fate: ComposeKey.Fate) -> String {
      switch fate {
      case .honoured: "honoured."
      case .moot: "nothing to do."
      case .leftOut(let remedy): "**noted** as left out. " + remedy
      case .differs(let sentence): "**noted**: " + sentence
      case .refused(let remedy): "**refused**. " + remedy
      }
    }
    func code(_ names: [some StringProtocol]) -> String { names.map { "`\($0)`" }.joined(separator: ", ") }
    return keys.sorted { $0.path < $1.path }.map { key in
      var parts = key.values.map { "\(code($0.key.split(separator: " "))): \(words($0.value))" }
      parts += [(parts.isEmpty ? "" : "Otherwise ") + words(key.fate), key.remark]
      if key.secrecy == .kept { parts.append("May hold secrets.") }
      let name = "`\(key.path.dropFirst(prefix.count))`" + (key.inner.isEmpty ? "" : ", with " + code(key.inner))
      return "| \(name) | \(parts.flatMap { $0.split(separator: " ") }.joined(separator: " ")) |"
    }.joined(separator: "\n")
  }

  @Test func `the reference page is that of the table`() throws {
    let prefix = "services.*."
    let page = """
      <!-- Generated by Tests/Languages/Compose/KeyTableTests.swift. Do not edit. -->

      # Compose keys and variables

      What [`nomad deploy`](../guide/compose.md) does with each part of a Compose file. To see it for yours:

          nomad deploy -dry-run -verbose

      A value is *honoured*, *noted* with its line in the plan, or *refused* before anything changes. *Nothing to do*
      means that it asks for what happens anyway, or concerns only Compose's own command. An honoured key that has no
      effect in its place is noted too. Any other key is refused, unless it begins with `x-`. A key is only noted where
      leaving it out costs neither data, privacy nor a right result.

      `*` stands for a name of yours, and `(option)` for the end of a short form, such as `:ro` or `/udp`. A
      [password](../guide/compose.md#secrets) is refused in each key that would show it in the job.

      ## Variables

      | variable | what becomes of it |
      |---|---|
      \(Self.rows(ComposeKey.variables))

      ## Keys of the file

      | key | what becomes of it |
      |---|---|
      \(Self.rows(ComposeKey.all.filter { !$0.path.hasPrefix(prefix) }))

      ## Keys of a service

      | key | what becomes of it |
      |---|---|
      \(Self.rows(ComposeKey.all.filter { $0.path.hasPrefix(prefix) }, without: prefix))

      """
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      try page.write(to: Self.document, atomically: true, encoding: .utf8)
    }
    let isCurrent = try String(contentsOf: Self.document, encoding: .utf8) == page
    #expect(isCurrent, "Run this test with UPDATE=1.")
    #expect(Set(ComposeKey.all.map(\.path)).count == ComposeKey.all.count)
  }
}
