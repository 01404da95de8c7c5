import Testing

@testable import Templates

@Suite struct ExtremeValueTests {
  private static let values: [TemplateValue] = [
    .integer(.min), .integer(.max), .integer(0), .number(.nan), .number(.leastNonzeroMagnitude), .string(""),
    .string("%*.2f\u{301}/|"), .list([.null]), .map(["Unix": .integer(.max)]),
  ]

  @Test func `nested aliases in YAML are cut short`() throws {
    let text = "a: &a0 x\n" + (1...50).map { "k\($0): &a\($0) [*a\($0 - 1), *a\($0 - 1)]\n" }.joined()
    var run = TemplateRun(try Template("", left: "", right: ""), nil, budget: .max, byteCountMax: 100)
    #expect(throws: TemplateError.self) { try TemplateFunction.named("parseYAML").body([.string(text)], &run) }
  }

  @Test(arguments: ["regexMatch", "sprig_regexMatch"])
  func `compiling a pattern is charged, once for each`(name: String) throws {
    let work = { (pattern: String) in
      try Template("{{range loop 20}}{{\(name) (print `\\pL+` \(pattern)) `b`}}{{end}}").render(TemplateInputs()).work
    }
    #expect(try work(".") > 10 * work("1"))
  }

  /// In each template, the work is the product of two sizes that are both within the budget.
  private static func productTemplates() -> [String] {
    let long = String(repeating: "a", count: 200)
    let maps = String(repeating: " $m", count: 200)
    let numbers = String(repeating: " 0.5", count: 200)
    let fields = String(repeating: ".a", count: 120)
    let declarations = (0..<50).map { "{{$\(long)\($0) := 1}}" }.joined()
    return [
      "{{$m := sprig_dict `a` 1}}{{sprig_pluck (sprig_repeat 2000 `a`)\(maps)}}",
      "{{sprig_without (loop 200)\(numbers)}}",
      "{{sprig_semverCompare (sprig_repeat 100 `1-a `) `1.0.0-\(long)`}}",
      "{{len (parseJSON (print `[` (sprig_repeat 5000 `0,`) `0]`))}}",
      "{{len (sprig_fromJson (sprig_repeat 10000 `,`))}}",
      "{{$m := sprig_repeat 500 `a`}}{{len (sprig_uniq (sprig_list\(maps)))}}",
      "{{$m := sprig_repeat 500 `a`}}{{containsAny sprig_list (sprig_list\(maps))}}",
      "{{$m := sprig_repeat 1000 `a`}}{{len (sprig_dict\(maps))}}",
      "{{$m := sprig_repeat 1000 `a`}}{{len (sprig_omit sprig_dict\(maps))}}",
      "{{len (printf `%150000d` 1)}}",
      "{{len (urlquery (sprig_repeat 15000 `a`))}}",
      "{{regexReplaceAll `a` (sprig_repeat 150 `$b`) (sprig_repeat 100 `a`)}}",
      "{{$m := sprig_dict `ServiceMeta` sprig_dict}}{{len (byMeta (sprig_repeat 2000 `a`) (sprig_list\(maps)))}}",
      "{{$m := sprig_dict}}{{$l := sprig_list\(maps)}}{{range 200}}{{$l.AggregatedStatus}}{{end}}",
      "{{range 500}}{{$\(fields)}}{{end}}",
      "\(declarations){{range 200}}{{$\(long)0}}{{end}}",
    ]
  }

  @Test func `work that is repeated within one step is charged each time`() throws {
    for text in Self.productTemplates() {
      let rendering = try Template(text).render(TemplateInputs())
      _ = try rendering.result.get()
      #expect(rendering.work > 500_000, "\(text.prefix(80))")
    }
  }

  @Test func `texts are sorted by their bytes`() throws {
    let text = "{{sprig_last (sprig_sortAlpha (sprig_list `f` `e\u{301}`))}}"
    #expect(try Template(text).render(TemplateInputs()).result.get() == "f")
  }

  @Test(arguments: ["{{service `a` (sprig_repeat 200 `any,`)}}", "{{key `a@b@c@d`}}", "{{nomadVar `a@b@c@d`}}"])
  func `a query with too many parts is refused`(text: String) throws {
    let result = try Template(text).render(TemplateInputs()).result
    #expect(throws: TemplateError.self) { try result.get() }
  }

  @Test func `a variable is unknown after its block`() {
    #expect(throws: TemplateError.self) { try Template("{{if 1}}{{$a := 1}}{{end}}{{$b := 2}}{{$a}}") }
  }

  @Test func `a large honest template renders`() throws {
    let text = "{{range loop 3000}}server s{{.}} {{sprig_repeat 100 `0123456789`}} check\n{{end}}"
    #expect(try Template(text).render(TemplateInputs()).result.get().utf8.count > 3_000_000)
  }

  @Test func `no function traps on extreme arguments`() throws {
    let template = try Template("", left: "", right: "")
    let tables = [
      TemplateFunction.texts, TemplateFunction.values, TemplateFunction.sprigStrings, TemplateFunction.encodings,
      TemplateFunction.numbers, TemplateFunction.collections, TemplateFunction.times, TemplateFunction.cluster,
      ["printf": try .named("printf"), "slice": try .named("slice")],
    ]
    var lists: [[TemplateValue]] = [[]]
    for count in 1...3 {
      lists = lists.flatMap { list in Self.values.map { list + [$0] } }
      for function in tables.flatMap(\.values) where function.counts.contains(count) {
        for list in lists {
          var run = TemplateRun(template, nil, budget: 50_000, byteCountMax: 50_000)
          _ = try? function.body(list, &run)
        }
      }
    }
  }

  @Test(arguments: ["{{range loop 513}}\u{301}{{end}}", "{{slice (sprig_repeat 513 `\u{301}`) 1024}}"])
  func `a template builds no overlong run of marks`(text: String) throws {
    #expect(try Template(text).render(TemplateInputs()).result.get().unicodeScalars.contains("\u{34F}"))
  }
}
