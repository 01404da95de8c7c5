/// A way in which the reader departs from docker-compose on purpose. docs/reference/files.md is made from this table.
struct DeliberateDifference: CustomStringConvertible {
  /// The kind of input, in Markdown.
  let description: String
  /// What Compose does with it.
  let compose: String
  /// What to write, or else what nomadd does.
  let remedy: String
  /// A pattern for our refusal; nil if we read the input otherwise.
  let refusal: String?
  /// A pattern for Compose's refusal or for the difference of the models, if a drawn project can show either.
  let objection: String?
  let example: SampleProject

  private init(
    _ description: String, compose: String, _ remedy: String, refusal: String?, objection: String? = nil,
    service: String = "",
    _ files: [String: String] = [:]
  ) {
    (self.description, self.compose, self.remedy, self.refusal) = (description, compose, remedy, refusal)
    self.objection = objection
    let main = "volumes: {v: }\nservices:\n  web:\n    image: a\n    \(service)\n"
    example = SampleProject(files: files.merging(["compose.yaml": main]) { own, _ in own })
  }

  static let all = [
    Self(
      "text after a closing quote in a file of variables, as in `A='k9'x2`", compose: "cuts the value at the quote",
      "Write a backslash before the inner quote.", refusal: "goes on after its closing quote", [".env": "A='k9'x2\n"]),
    Self(
      "a line without a name in a file of variables, as in `=1`", compose: "makes a variable without a name",
      "Remove the line.", refusal: "Expected NAME=VALUE", [".env": "=1\n"]),
    Self(
      "lines of variables that end in a carriage return alone", compose: "reads them as one value",
      "Save the file with LF or CRLF.", refusal: "carriage return alone", [".env": "A=1\rB=2\r"]),
    Self(
      "a command with a shell's operator outside of quotes, as in `a && b`", compose: "drops the rest of the line",
      "Write `sh -c 'a && b'`.", refusal: "No shell reads this line", service: "command: a && b"),
    Self(
      "a date without quotes, as in `VERSION: 2024-05-17`", compose: "passes `2024-05-17 00:00:00 +0000 UTC`",
      "Put it in quotes.", refusal: "YAML takes this for a date", service: "environment: {A: 2024-05-17}"),
    Self(
      "a tag other than `!reset`, `!override` and `!!str`, as in `PASSWORD: !k9x2`", compose: "passes an empty value",
      "Put the text in quotes.", refusal: "Only !reset and !override", service: "environment:\n      A: !k9x2"),
    Self(
      "`!reset` for one variable or label that an earlier file gives in a list", compose: "ignores it",
      "Write a map in the earlier file.", refusal: "gives in a list", service: "environment: [A=1]",
      ["compose.override.yaml": "services: {web: {environment: {A: !reset null}}}"]),
    Self(
      "`!reset` for a key that `<<` gives too", compose: "keeps the value of the anchor", "Write `!override`.",
      refusal: "which << gives too", service: "<<: {tty: true}\n    tty: !reset null"),
    Self(
      "a fraction or a negative number as a count or a size", compose: "rounds it, or ignores it",
      "Write a whole number.", refusal: "without a fraction|from 0 on|permissions such as", service: "mem_limit: 1.5"),
    Self(
      "an unknown key in an entry of `gpus`, or below `external`", compose: "ignores it", "Remove it.",
      refusal: "(gpus|external) has no key",
      service: "gpus: [{cont: 1}]"),
    Self(
      "a `published` port that is no number", compose: "fails only when it starts the container", "Write a port.",
      refusal: "Expected ports from 1 to 65535", service: "ports: [{target: 80, published: http}]"),
    Self(
      "an entry of a list without a name, or a label with a space before its `=`", compose: "passes it on",
      "Remove the entry, or the space.", refusal: "needs a name, without a space", service: "labels: ['=a']"),
    Self(
      "a protocol in capitals, as in `53/UDP`", compose: "reads it", "Write it in lower case.",
      refusal: "in lower case", service: "ports: [53/UDP]"),
    Self(
      "a name without `=` in the last line of an `env_file` that lacks its last line break",
      compose: "makes a variable without a name", "It is read as in any other line.", refusal: nil,
      service: "env_file: a.env", ["a.env": "A=1\nA"]),
    Self(
      "a volume whose name is one letter, as in `v:/data`", compose: "takes it for a drive of Windows",
      "It is the volume of that name.", refusal: nil, service: "volumes: ['v:/data']"),
    Self(
      "a variable that an override's list has twice, the second time as the earlier file has it",
      compose: "takes the first of the two", "The last one counts, as in any other list.", refusal: nil,
      objection: #"^nomadd:  \w+\.environment\.A = "last"; Compose: \w+\.environment\.A = "x=y"$"#,
      service: "environment: [A=last]", ["compose.override.yaml": "services: {web: {environment: [A=x=y, A=last]}}"]),
    Self(
      "`\\/` in double quotes", compose: "refuses it", "It is a slash, as in YAML 1.2.", refusal: nil,
      objection: "found unknown escape character", service: #"user: "a\/b""#),
    Self(
      "`gpus: all` or a list of `build.ssh` in two files that are merged", compose: "refuses it", "It counts once.",
      refusal: nil,
      objection: #"cannot override services\.\w+\.(gpus|build\.ssh)"#, service: "gpus: all",
      ["compose.override.yaml": "services: {web: {gpus: all}}"]),
  ]
}
