import Base
import Testing

@testable import Configuration
@testable import HCL

/// The HCL and JSON parsers on their own.
@Suite struct LanguageTests {
  private func parse(_ text: String) throws(ConfigurationError) -> Block {
    try HCLParser.parse(TextCursor(Array(text.utf8), path: "a.hcl"))
  }

  private func json(_ text: String) throws(ConfigurationError) -> Block {
    try JSONForm.parse(TextCursor(Array(text.utf8), path: "a.json"))
  }

  private func value(_ text: String) throws -> ConfigurationValue.Kind? {
    try parse("key = " + text).items.first?.value.kind
  }

  private func complaint(_ text: String) -> String? {
    do {
      _ = try parse(text)
      return nil
    } catch { return error.description }
  }

  private func jsonComplaint(_ text: String) -> String? {
    do {
      _ = try json(text)
      return nil
    } catch { return error.description }
  }

  @Test func `escapes become characters`() throws {
    #expect(
      try value(#""\a\b\f\n\r\t\v\\\"\101\x41\u00e9\U0001F600""#)
        == .text("\u{7}\u{8}\u{c}\n\r\t\u{b}\\\"AA\u{e9}\u{1F600}"))
  }

  @Test func `interpolation is kept verbatim`() throws {
    #expect(try value(#""${attr.kernel["name"]} x""#) == .text(#"${attr.kernel["name"]} x"#))
    #expect(try value(#""a ${b{c}d} e""#) == .text("a ${b{c}d} e"))
  }

  @Test func `a heredoc ends with a newline`() throws {
    #expect(try value("<<EOF\nx\nEOF\n") == .text("x\n"))
    #expect(try value("<<EOF\r\nx\r\nEOF\r\n") == .text("x\n"))
    #expect(try value("<<EOF\nEOF") == .text(""))
    #expect(try value("<<EOF\n  EOF\nEOF") == .text("  EOF\n"))
  }

  @Test func `an indented heredoc loses its common indentation`() throws {
    #expect(try value("<<-EOF\n    a\n\n      b\n    EOF\n") == .text("a\n\n  b\n"))
  }

  @Test(arguments: ["0", "-5", "0x1F", "017", "3.25", "1e3", "-1.5E-2"])
  func `numbers keep their source text`(_ text: String) throws {
    #expect(try value(text) == .number(text))
  }

  @Test func `lists allow a trailing comma`() throws {
    guard case .list(let values)? = try value("[\"a\", 2, true,\n # why\n [\"b\"], { c = 1 },\n]") else {
      Issue.record("no list")
      return
    }
    #expect(values.count == 5)
    #expect(try value("[]") == .list([]))
  }

  @Test func `comments of all three kinds are skipped`() throws {
    let block = try parse("# one\n// two\n/* three\n } */ a = 1 # four\nb = \"x\" // five\n/**/c = 2/* six */d = 3")
    #expect(block.items.map(\.key) == ["a", "b", "c", "d"])
  }

  @Test func `items may share a line with or without commas`() throws {
    #expect(try parse(#"a = "x" b = "y", c = 1"#).items.map(\.key) == ["a", "b", "c"])
    #expect(try parse(#"ports { http = 1, rpc = 2 }"#).items.first?.value.kind != nil)
  }

  @Test func `labels and quoted keys are kept`() throws {
    let item = try #require(try parse(#"plugin "docker" "x" { }"#).items.first)
    #expect(item.key == "plugin")
    #expect(item.labels.map(\.text) == ["docker", "x"])
    #expect(try parse(#""quoted.key" = "v""#).items.first?.key == "quoted.key")
  }

  @Test func `Windows line endings are accepted`() throws {
    #expect(try parse("a = 1\r\nb {\r\n}\r\n").items.map(\.key) == ["a", "b"])
  }

  @Test func `positions count characters from one`() throws {
    let block = try parse("a = 1\n  é = \"ü\"  b = 2\n")
    #expect(block.items.map { "\($0.place)" } == ["a.hcl:1:1", "a.hcl:2:3", "a.hcl:2:12"])
    #expect(block.items.map { "\($0.value.place)" } == ["a.hcl:1:5", "a.hcl:2:7", "a.hcl:2:16"])
  }

  @Test func `syntax errors give the position, what was found and the fix`() {
    let cases: [(String, String)] = [
      ("server {\n", "2:1: the block opened at a.hcl:1:8 is not closed; add the missing \"}\""),
      ("}", "1:1: this \"}\" does not close a block; remove it"),
      (
        "a = = 1",
        "1:5: expected a value for a, found \"=\"; write a \"string\", a number, true, false, [ ... ] or { ... }"
      ),
      (
        "a =",
        "1:4: expected a value for a, found the end of the file; write a \"string\", a number, true, false, "
          + "[ ... ] or { ... }"
      ),
      ("a = abc", "1:5: found the unquoted word \"abc\" as the value of a; write \"abc\""),
      ("log_level = debug # x", "1:13: found the unquoted word \"debug\" as the value of log_level; write \"debug\""),
      ("a = \"abc\nb = 1", "1:5: this string has no closing quote on its line; add the missing '\"'"),
      ("a = \"\\q\"", "1:6: \\ before \"q\" is not an escape; write \\\\ for a backslash"),
      ("a = \"\\u12\"", "1:6: \"12\" is not a character code; write 4 digits"),
      ("a = \"\\ud800\"", "1:6: \"d800\" is not a character code; write 4 digits"),
      ("a \"b\" = 1", "1:7: found \"=\" after a \"b\"; write \"{\" to begin a block, or remove the label"),
      ("a : 1", "1:3: found \":\" after a; HCL uses \"=\" here"),
      ("a", "1:2: found the end of the file after a; write a = value or a { ... }"),
      ("a\nb = 1", "1:2: found the end of the line after a; write a = value or a { ... }"),
      ("= 1", "1:1: expected a key, found \"=\"; write key = value or key { ... }"),
      ("5 = 1", "1:1: expected a key, found \"5\"; write key = value or key { ... }"),
      ("a = [1\n", "2:1: the list opened at a.hcl:1:5 is not closed; add the missing \"]\""),
      ("a = [1 2]", "1:8: found \"2\" in the list of a; put \",\" between values or \"]\" after the last one"),
      (
        "a = [,]",
        "1:6: expected a value for a, found \",\"; write a \"string\", a number, true, false, [ ... ] or { ... }"
      ),
      ("a = 5s", "1:5: 5s is not a number; write \"5s\" if it is a string or a duration"),
      ("a = 10.0.0.1", "1:5: 10.0.0.1 is not a number; write \"10.0.0.1\" if it is a string or a duration"),
      ("a = <<EOF\nx\n", "1:5: this heredoc has no closing line; add a line with only EOF"),
      ("a = << EOF\n", "1:5: << must be followed by a word and a newline; write <<EOT"),
      ("a = 1 /* b", "1:7: this comment is not closed; add the missing \"*/\""),
      ("\u{FEFF}a = 1 /*", "1:7: this comment is not closed; add the missing \"*/\""),
      ("a\u{A0}= 1", "1:2: found an invisible character (no-break space); replace it with an ordinary space"),
      ("a = “x”", "1:5: found the unquoted word \"“x”\" as the value of a; write \"“x”\""),
    ]
    for (text, wanted) in cases { #expect(complaint(text) == "a.hcl:" + wanted) }
  }

  @Test func `nesting is bounded`() {
    let deep = String(repeating: "a {\n", count: TextCursor.nestingMax + 1)
    #expect(complaint(deep) == "a.hcl:33:3: blocks and lists are nested more than 32 levels deep; flatten them")
    let lists = "a = " + String(repeating: "[", count: 100_000)
    #expect(complaint(lists) == "a.hcl:1:37: blocks and lists are nested more than 32 levels deep; flatten them")
    let objects = "{\"a\":" + String(repeating: "[", count: 100_000)
    #expect(
      jsonComplaint(objects) == "a.json:1:37: objects and lists are nested more than 32 levels deep; flatten them")
  }

  @Test func `invalid UTF-8 is refused`() {
    #expect(
      throws: ConfigurationError(
        "this is not valid UTF-8; save the file as UTF-8", at: .file(path: "x", line: 2, column: 3))
    ) {
      try TextCursor(Array("a\nbc".utf8) + [0xFF, 0x20], path: "x")
    }
    #expect(throws: ConfigurationError.self) {
      try TextCursor([UInt8](repeating: 32, count: TextCursor.byteCountMax + 1), path: "x")
    }
  }

  @Test func `every kind of JSON value is parsed`() throws {
    let block = try json(#"{"a": "x\/\n\ud83d\ude00", "b": -1.5e3, "c": [true, null, {}], "d": {"e": []}}"#)
    #expect(block.items.map(\.key) == ["a", "b", "c", "d"])
    #expect(block.items[0].value.kind == .text("x/\n\u{1F600}"))
    #expect(block.items[1].value.kind == .number("-1.5e3"))
  }

  @Test func `JSON errors give the position, what was found and the fix`() {
    let cases: [(String, String)] = [
      (
        #"{"region": }"#,
        #"1:12: expected a value for "region", found "}"; write a "string", a number, true, false, [ ... ] "#
          + #"or { ... }"#
      ),
      (#"{"a": 1,}"#, #"1:9: expected a key in double quotes, found "}"; write "key": value"#),
      (#"{a: 1}"#, #"1:2: expected a key in double quotes, found "a"; write "key": value"#),
      (#"{"a" 1}"#, #"1:6: found "1" after the key "a"; write ":" between key and value"#),
      (#"{"a": 1 "b": 2}"#, #"1:9: found "\"" in the object opened at a.json:1:1; write "," or "}" before it"#),
      (#"{"a": [1"#, #"1:9: the list opened at a.json:1:7 is not closed; add the missing "]""#),
      (#"{"a": 1"#, #"1:8: the object opened at a.json:1:1 is not closed; add the missing "}""#),
      (#"{} x"#, #"1:4: found "x" after the JSON object; a file can only contain one"#),
      (
        #"{"a": nan}"#,
        #"1:7: expected a value for "a", found "nan"; write a "string", a number, true, false, [ ... ] or { ... }"#
      ),
      (
        #"{"a": 0x10}"#,
        #"1:7: expected a value for "a", found "0x10"; write a "string", a number, true, false, [ ... ] or { "#
          + #"... }"#
      ),
      (#"{"a": "\ud8"}"#, #"1:12: found "\"" in a character code; write 4 digits after \u"#),
      (#"{"a": "C:\dir"}"#, #"1:11: \ before "dir" is not an escape; write \\ for a backslash"#),
      ("{\"a\": \"x\n}", #"1:7: this string has no closing quote on its line; add the missing '"'"#),
    ]
    for (text, wanted) in cases { #expect(jsonComplaint(text) == "a.json:" + wanted) }
  }

  @Test func `durations follow Go's syntax`() {
    #expect(GoDuration.parse("1h30m10.5s") == .nanoseconds(5_410_500_000_000))
    #expect(GoDuration.parse("0") == .zero)
    #expect(GoDuration.parse("-1.5h") == .minutes(-90))
    #expect(GoDuration.parse(".5s") == .milliseconds(500))
    #expect(GoDuration.parse("1us2µs3ns") == .nanoseconds(3003))
    #expect(GoDuration.parse("2540400h") == .hours(2_540_400))
    for text in [
      "", "10", "s", "1d", "1 s", "1s ", "--1s", "+", ".", ".s", "1.s.", "99999999999999999999s", "9999999h",
    ] {
      #expect(GoDuration.parse(text) == nil, "\(text)")
    }
  }

  /// Every prefix and one-byte change of a real file either parses or is refused with a position, never a crash.
  @Test func `damaged files are refused without trapping`() {
    let text = Array(
      "a = \"x\\u00e9${b}\" /* c */ # d\nserver \"l\" { e = [1, 2.5e3, <<-F\n  g\n  F\n, true] }\nh = { i = 0x1F }".utf8
    )
    var refusals = 0
    func check(_ bytes: [UInt8]) {
      for json in [false, true] {
        do {
          let source = try TextCursor(bytes, path: "a")
          _ = try json ? JSONForm.parse(source) : HCLParser.parse(source)
        } catch {
          if error.place != nil { refusals += 1 } else { Issue.record("no place: \(error)") }
        }
      }
    }
    for end in 0..<text.count { check(Array(text[..<end])) }
    for index in 0..<text.count {
      for byte in [0, 10, 34, 36, 44, 60, 61, 91, 92, 93, 123, 125, 0x80, 0xFF] as [UInt8] {
        var damaged = text
        damaged[index] = byte
        check(damaged)
      }
    }
    #expect(refusals > 1000)
  }
}
