import JobFile
import Testing

@Suite struct FormatTests {
  @Test func `a valid file is never made invalid`() {
    #expect(throws: JobFileError.self) { try Layout.formatted(Array("a = v.0 .1\n".utf8), name: "x") }
  }

  /// As Nomad's command formats them.
  @Test(arguments: [
    ("a=-1\nbbb=x - -2 # c\ncc = 1 // d\n", "a   = -1\nbbb = x - -2 # c\ncc  = 1      // d\n"),
    ("a=[for x in[1,2]:x if!x]", "a = [for x in [1, 2] : x if !x]"),
    ("a = \"a${ x }${{a=1}}%{ if x~}y%{~ endif }\"\n", "a = \"a${x}${ { a = 1 } }%{if x~}y%{~endif}\"\n"),
    ("long = <<E\n  ${ a+1 }  x\n  E\nb = 1\n", "long = <<E\n  ${a + 1}  x\n  E\nb    = 1\n"),
    ("a = 1\nlong = [{\nb=1 /* x */\n}, {\n}]\n", "a = 1\nlong = [{\n  b = 1 /* x */\n  }, {\n}]\n"),
    ("x \"y\"{\r\n\t# z\r\n \r\n}\r\n", "x \"y\" {\r\n  # z\r\n\r\n}\r\n"), ("", ""),
  ])
  func `formatting changes only whitespace and is idempotent`(text: String, expected: String) throws {
    for input in [text, expected] {
      #expect(String(decoding: try Layout.formatted(Array(input.utf8), name: "x"), as: UTF8.self) == expected)
    }
  }
}
