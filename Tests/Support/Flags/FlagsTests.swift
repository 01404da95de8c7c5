import Base
import Flags
import Testing

@Suite struct FlagsTests {
  private static func command(_ arguments: Command.Arguments = .last) -> Command {
    Command(
      "tool form", synopsis: "Form a cluster", help: "Forms a cluster.", arguments: arguments,
      options: [
        Option("servers", .integer(1...50), "<n>", default: "3", "Servers to start."),
        Option("name", .string, "<name>", "Its name.", aliases: ["node"]),
        Option("join", .strings, "<address>", "Repeatable."),
        Option("pause", .duration, "<duration>", "Pause."),
        Option("share", .decimal, "<part>", "Share."),
        Option("clean", .bool, "true|false", "Clean up."),
        Option("dialect", .choice(["nomadd", "nomad"]), "", default: "nomad", "Dialect."),
        Option("verbose", help: "Say more."),
        Option("zzzzzz", .string, "<text>", ""),
        Option("old", .string, "<text>", "", use: .ignored("it has no effect")),
        Option("gone", .switch, "", "", use: .refused("is gone; use -verbose")),
      ])
  }

  private func flags(_ line: String, _ arguments: Command.Arguments = .last) throws -> Flags {
    try Flags(line.split(separator: " ").map(String.init), of: Self.command(arguments))
  }

  private func complaint(_ line: String, _ arguments: Command.Arguments = .none) -> String? {
    do { _ = try flags(line, arguments) } catch FlagError.misuse(let sentence) { return sentence } catch {}
    return nil
  }

  @Test func `all spellings are equivalent`() throws {
    for line in ["-servers 5", "--servers 5", "-servers=5", "--servers=5"] {
      #expect(try flags(line).integer("servers") == 5, "\(line)")
    }
    #expect(try flags("-node a=b").string("name") == "a=b")
    #expect(try flags("-name= x").string("name") == "")
  }

  @Test func `a boolean flag never consumes the next argument`() throws {
    let flags = try flags("-verbose false")
    #expect(flags.bool("verbose") && flags.arguments == ["false"])
    #expect(try !self.flags("-verbose=false").bool("verbose"))
    #expect(try self.flags("-clean true x").arguments == ["x"])
  }

  @Test func `every option has a default or a given value`() throws {
    let flags = try flags("")
    #expect(flags.integer("servers") == 3 && !flags.isGiven("servers") && flags.string("dialect") == "nomad")
    #expect(flags.string("name") == "" && flags.duration("pause") == .zero && !flags.bool("verbose"))
    #expect(flags.ifGiven("share", flags.decimal) == nil)
    let given = try self.flags("-join a -join=b -name x -name y -pause 1m30s -share 0.5")
    #expect(given.strings("join") == ["a", "b"] && given.string("name") == "y")
    #expect(given.duration("pause") == .seconds(90) && given.ifGiven("share", given.decimal) == 0.5)
  }

  @Test func `two dashes end the options`() throws {
    #expect(try flags("-verbose -- -servers x").arguments == ["-servers", "x"])
    #expect(try flags("x -verbose -- y").arguments == ["x", "-verbose", "--", "y"])
    let anywhere = try flags("x -verbose - -- -y", .anywhere)
    #expect(anywhere.arguments == ["x", "-", "-y"] && anywhere.bool("verbose"))
    // After the dashes, -help is an ordinary argument.
    #expect(try flags("-- -help").arguments == ["-help"])
  }

  @Test func `a value may begin with a dash`() throws {
    #expect(try flags("-name -x1").string("name") == "-x1")
    #expect(complaint("-name -verbose") == "-name needs a value; write -name=<name>")
    #expect(try flags("-name=-verbose").string("name") == "-verbose")
  }

  @Test(arguments: [
    ("-severs=5", "unknown option -severs; did you mean -servers?"),
    ("--dialekt x", "unknown option --dialekt; did you mean --dialect?"),
    ("-qqqqqq", "unknown option -qqqqqq; 'tool form -help' lists the options"),
    ("-zzzzz x", "unknown option -zzzzz; 'tool form -help' lists the options"),
    ("---name", "unknown option ---name; did you mean --name?"),
    ("-=3", "unknown option -; 'tool form -help' lists the options"),
    ("--servers", "--servers needs a value; write --servers=<n>"),
    ("-servers x", "-servers is \"x\" and should be a whole number from 1 to 50"),
    ("-servers=51", "-servers is \"51\" and should be a whole number from 1 to 50"),
    ("-servers=99999999999999999999", "-servers is \"99999999999999999999\" and should be a whole number from 1 to 50"),
    ("-pause 30", "-pause is \"30\" and should be a duration, such as 30s or 1h30m"),
    ("-pause=-3s", "-pause is \"-3s\" and should be a duration, such as 30s or 1h30m"),
    ("-share nan", "-share is \"nan\" and should be a number"),
    ("-clean maybe", "-clean is \"maybe\" and should be true or false"),
    ("-verbose=2", "-verbose is \"2\" and should be true or false"),
    ("-dialect go", "-dialect is \"go\" and should be one of nomadd, nomad"),
    ("-gone", "-gone is gone; use -verbose"), ("x", "unexpected argument \"x\"; 'tool form -help' lists the options"),
  ])
  func `an error says how to fix it`(line: String, sentence: String) { #expect(complaint(line) == sentence) }

  @Test func `ignored options cause a warning`() throws {
    let flags = try flags("-old x -verbose --old=y")
    #expect(flags.warnings == ["ignored: -old: it has no effect", "ignored: --old: it has no effect"])
    #expect(flags.bool("verbose") && flags.arguments.isEmpty)
  }

  @Test func `missing required options are reported`() {
    let command = Command(
      "tool", synopsis: "", help: "", options: [Option("address", .string, "<ip:port>", "Address.", isRequired: true)])
    #expect(throws: FlagError.self) { try Flags([], of: command) }
    // What a script passes when its variable is not set.
    #expect(throws: FlagError.self) { try Flags(["-address="], of: command) }
    #expect(throws: Never.self) { try Flags(["-address=x"], of: command) }
  }

  @Test(arguments: ["-h", "-help", "--help", "-bogus --h", "x -h"])
  func `help is generated from the options`(line: String) throws {
    do {
      _ = try flags(line)
      Issue.record("no help for \(line)")
    } catch FlagError.help(let text) {
      #expect(text.hasPrefix("Usage: tool form [options]\n\n  Forms a cluster.\n\nForm Options:\n\n  -servers=<n>\n"))
      #expect(text.contains("    Servers to start. Default: 3\n") && text.contains("  -name=<name>, -node\n"))
      #expect(text.contains("  -dialect=nomadd|nomad\n") && !text.contains("zzz") && !text.contains("-old"))
    }
  }

  @Test func `random input never traps`() {
    var random = RandomSource(seed: 11)
    let letters = Array("--==abserv er\"'\u{e9}\0,=:1")
    for _ in 0..<20_000 {
      let words = (0..<Int.random(in: 0..<5, using: &random)).map { _ in
        String(
          (0..<Int.random(in: 0..<12, using: &random)).map { _ in
            letters[Int.random(in: 0..<letters.count, using: &random)]
          })
      }
      _ = try? Flags(words, of: Self.command(.anywhere))
    }
  }
}
