import Testing

@testable import Compose

/// What `OracleTests` cannot see: the words of a refusal, encodings, and the limits.
@Suite struct ReadingTests {
  private static let head = "services:\n  web:\n    image: a\n"

  private func refusal(_ files: [String: String], adjust: (inout ComposeHost) -> Void = { _ in }) -> String {
    var host = SampleProject(files: files.merging(["compose.yaml": Self.head]) { own, _ in own }).host(in: "/shop")
    adjust(&host)
    return #expect(throws: ComposeError.self) { try host.project() }?.description ?? ""
  }

  @Test(arguments: [
    ("    volumes: [./a:/a]\n    volumes: [./b:/b]", "5: volumes is already a key in line 4."),
    ("services: {}", "4: services is already a key in line 1."),
    ("    environment:\n      -A=1\n      -B=2", "4: environment takes lines such as"),
    ("    environment:\n      - A: 1", "5: An entry of environment is text such as NAME=VALUE."),
    ("    user: 1000", "4: user takes text. Put the value in quotes."),
    ("    ports:", "4: ports takes a list. Give it a value, or remove it."),
    ("    logging: {drivr: a}", "4: logging has no key drivr. Did you mean driver?"),
    ("    user: 'a\n    tty: true\n", "6: This is not YAML: found unexpected end of stream, while scanning a quoted"),
    ("\tuser: a", "4: This line has a tab"),
    ("    user:\u{A0}a\n    tty: true", "4: This line has a no-break space"),
    ("---\nname:\u{A0}a", "5: This line has a no-break space"),
    ("\n    user: a\u{1}", "5: This is not YAML: control characters are not allowed."),
  ])
  func `a refusal names the line and the cause`(rest: String, expected: String) {
    #expect(refusal(["compose.yaml": Self.head + rest]).hasPrefix("compose.yaml:" + expected))
  }

  @Test(arguments: ["PW='k9'x2Lq7vTz'", "PW=\"{\"k9\":1}\"", "set PW=k9", "k9$x=1", "PW=\"k9"])
  func `a line of variables that cannot be read whole is refused, and not shown`(line: String) {
    let text = refusal([".env": "A='one\ntwo'\r\n\n# comment\n" + line])
    #expect(text.hasPrefix(".env:5: ") && !text.contains("k9"))
  }

  @Test(
    arguments: ["compose.yaml", ".env"], [[0x23, 0x0A, 0x23, 0xE9, 0x0A], [0x23, 0x0A, 0x00, 0x41]] as [[UInt8]])
  func `another encoding is refused with the file and the cause`(name: String, bytes: [UInt8]) {
    let text = refusal([name: ""]) { host in
      let read = host.read
      host.read = { $0 == "/shop/" + name ? bytes : read($0) }
    }
    #expect(text.hasPrefix(name + ": line 2 is not UTF-8 text"))
  }

  @Test func `an anchor may have dots, and text that looks like one stays`() throws {
    let yaml = "x-ü: ['Ω &a.b', &a.b.c {A: '*a.b.c'}]\nservices: {web: {image: a, environment: *a.b.c}}"
    #expect(try Converted(yaml).task?["Env"] == ["A": "*a.b.c"])
  }

  @Test func `each key of the table of fates has a shape`() {
    #expect(ComposeKey.all.filter { $0.shape == nil }.map(\.path).sorted() == Self.keysWithoutShape)
  }

  private static let keysWithoutShape = [
    "services.*.ports.(option)", "services.*.volumes.(option)", "services.*.x-host", "services.*.x-schedule",
  ]

  @Test func `a file that is too large is refused unread`() {
    let text = refusal([:]) { host in
      host.entry = { $0 == "/shop/compose.yaml" ? .file(bytes: 3 << 30, isExecutable: false) : .folder(names: []) }
      host.read = { _ in
        Issue.record("The file was read.")
        return nil
      }
    }
    #expect(text.hasPrefix("compose.yaml is larger than the limit of 4 MiB."))
  }

  @Test func `what is too deep or too wide is refused`() {
    #expect(refusal(["compose.yaml": "x-a: " + String(repeating: "[", count: 100_000)]).contains("64 levels"))
    let chain = (1...70).map { "x-\($0): &a\($0) [*a\($0 - 1)]\n" }.joined()
    #expect(refusal(["compose.yaml": "x-0: &a0 a\n" + chain]).contains("64 levels"))
    #expect(refusal(["compose.yaml": (0...10_000).map { "x-\($0): a\n" }.joined()]).contains("10,000 entries"))
    #expect(refusal([".env": (0...10_000).map { "A\($0)=a\n" }.joined()]).contains("10,000 entries"))
    #expect(refusal([".env": "A=" + String(repeating: "${B:-", count: 99) + "}"]).hasPrefix(".env:1: Expected ${"))
    #expect(refusal(["compose.yaml": String(repeating: "%TAG ! a\n", count: 101)]).contains("%TAG"))
  }

  @Test func `what multiplies itself is refused`() {
    func aliases(of text: String) -> String {
      "x-0: &a0 \(text)\n"
        + (1...6).map { "x-\($0): &a\($0) [\(String(repeating: "*a\($0 - 1),", count: 9))]\n" }.joined()
    }
    #expect(refusal(["compose.yaml": aliases(of: "a")]).contains("250,000 values"))
    #expect(refusal(["compose.yaml": aliases(of: String(repeating: "a", count: 20_000))]).contains("16 MiB"))
    let doubling = "A0=a\n" + (1...40).map { "A\($0)=${A\($0 - 1)}${A\($0 - 1)}\n" }.joined()
    #expect(refusal([".env": doubling]).contains("16 MiB"))
    var files = ["compose.yaml": "include: [0.yaml]", "14.yaml": Self.head]
    for number in 0..<14 {
      files["\(number).yaml"] = "include: [\(String(repeating: "\(number + 1).yaml,", count: 4))]"
    }
    #expect(refusal(files).contains("5,000 files"))
    let ranges = (1...4).map { "'\($0)-65535'" }.joined(separator: ", ")
    #expect(refusal(["compose.yaml": Self.head + "    expose: [\(ranges)]"]).contains("250,000 values"))
  }
}
