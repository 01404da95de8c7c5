import Base
import Flags
import IngressRecords

/// How Docker, Compose, Heroku and Kamal spell the options of one verb. Each would otherwise be an error.
struct Spellings {
  /// Our name for each of theirs, perhaps with a value.
  var renamed: [String: String] = [:]
  /// Switches that ask for what the verb does anyway.
  var implied: Set<String> = []
  /// Options whose value is an argument here.
  var beforeArguments: Set<String> = []
  /// Whether options may follow arguments.
  var mixesOptions = true

  /// Heroku names the application with an option.
  static let heroku: Spellings = Spellings(beforeArguments: ["a", "app"])

  /// The parts of a command line, in our spelling.
  struct Parts {
    /// Each with its value.
    var options: [[String]] = []
    /// The values of `beforeArguments`.
    var files: [String] = []
    /// Begins with `--` if the command line has it.
    var arguments: [String] = []

    var words: [String] { options.flatMap { $0 } + files + arguments }
  }

  func parts(of words: [String], _ own: [Option]) -> Parts {
    var parts = Parts()
    var rest = words[...]
    while let word = rest.popFirst() {
      guard word.hasPrefix("-"), word != "-", word != "--" else {
        parts.arguments.insert(word, at: word == "--" ? 0 : parts.arguments.count)
        if word == "--" || !mixesOptions { break }
        continue
      }
      let name = String(word.drop { $0 == "-" }.prefix { $0 != "=" })
      let value = word.drop { $0 != "=" }
      if implied.contains(name) { continue }
      if beforeArguments.contains(name), let file = value.isEmpty ? rest.popFirst() : String(value.dropFirst()) {
        // The application comes before a service, in whichever order the options name them.
        parts.files.insert(file, at: Self.heroku.beforeArguments.contains(name) ? 0 : parts.files.count)
        continue
      }
      // A switch of ours keeps its meaning, unless it has a value that no switch takes.
      let isOwn = own.contains { $0.name == name } && (value.isEmpty || Bool(word: String(value.dropFirst())) != nil)
      let ours = isOwn ? nil : renamed[name]
      let takesValue = value.isEmpty && own.contains { $0.name == ours ?? name && !$0.isSwitch }
      let next = takesValue ? rest.popFirst() : nil
      parts.options.append([ours.map { "-\($0)\(value)" } ?? word] + (next.map { [$0] } ?? []))
    }
    parts.arguments += rest
    return parts
  }
}

/// Commands of Docker, Compose, Heroku and Kamal. They are answered with our line and never run, because each means a
/// little more or less here: `up` releases to a cluster, and `down` keeps the job.
enum ForeignCommand {
  /// Words that only say whose command follows.
  private static let prefixes: Set = ["app", "accessory", "compose", "container", "docker", "service", "stack"]

  private static let meanings: KeyValuePairs<[String], [String]> = [
    ["up", "boot", "start", "unpause", "build", "redeploy", "release", "apply"]: ["deploy"],
    ["container:push", "container:release"]: ["deploy"], ["whoami"]: ["acl", "token", "self"],
    ["pull"]: ["deploy", "-pull"], ["config"]: ["deploy", "-dry-run"], ["down", "kill", "pause"]: ["stop"],
    ["rm", "delete", "destroy"]: ["remove"], ["ps", "ls", "list", "details", "containers", "addons"]: ["status"],
    ["log", "tail"]: ["logs"], ["attach"]: ["logs", "-f"], ["revert", "undo"]: ["rollback"],
    ["events", "audit"]: ["history"], ["run"]: ["exec", "-new"], shells: ["exec"], ["port"]: ["port-forward"],
    ["top", "stats"]: ["job", "usage"], ["images", "builds"]: ["image", "list"],
    ["apps", "info", "version"]: ["status"], ["create"]: ["deploy"], ["open", "dashboard"]: ["ui"],
    ["releases"]: ["job", "history"], ["domains", "certs", "proxy"]: ["ingress", "status"],
    ["domains:add"]: ["deploy", "-host"], ["secret", "secrets"]: ["env"],
    ["config:get", "secrets:print", "secrets:get"]: ["env", "-reveal"],
    ["config:set", "config:add", "config:edit", "secrets:set"]: ["env", "set"],
    ["config:unset", "config:remove", "secrets:unset"]: ["env", "unset"], ["secrets:list"]: ["env"],
    ["pg:backups", "backups"]: ["volume", "backup", "status"],
    ["pg:backups:capture", "backups:capture"]: ["volume", "backup", "now"],
    ["pg:backups:schedule", "backups:schedule"]: ["volume", "backup", "enable"],
    ["pg:backups:restore", "backups:restore"]: ["volume", "restore"],
    ["access", "members"]: ["acl", "token", "list"], ["access:add", "members:add"]: ["acl", "invite"],
  ]
  /// What is no command here, but a part of the Compose file.
  private static let recipes: KeyValuePairs<[String], String> = [
    ["scheduler", "cron", "schedule"]: "Give a service a line such as x-schedule: \"0 3 * * *\", and run: nomad deploy",
    ["addons:create", "addons:add"]:
      "A database, a cache or a task with x-schedule is a service in compose.yaml. Add it, and run: nomad deploy",
    ["maintenance:off", "live"]: "To take the maintenance page away, run: nomad remove -yes maintenance",
    ["maintenance"]: """
    To show a maintenance page, run:

    cat >maintenance.yaml <<'END'
    name: maintenance
    services:
      page:
        image: nginx:1
        expose: [80]
        configs: [{source: page, target: /etc/nginx/conf.d/default.conf}]
        labels:
          - traefik.http.routers.page.rule=HOSTS
          - traefik.http.routers.page.priority=10000
    configs:
      page:
        content: |
          server { default_type text/html; return 503 "<h1>We will be back soon.</h1>\\n"; }
    END
    nomad deploy maintenance.yaml

    To take it away, run: nomad remove -yes maintenance
    """,
    ["releases:info", "releases:output"]: "To see what each release has changed, run: nomad history -since 30d",
    ["ps:type", "ps:resize"]: "Set mem_limit or cpus for the service in compose.yaml, and run: nomad deploy",
    ["pg:backups:download"]: "For a dump of the service db, run: nomad exec db pg_dump -U postgres >dump.sql",
    ["pg", "psql"]: "For a database in the service db, run: nomad exec db psql -U postgres",
    ["redis"]: "For Redis in the service redis, run: nomad exec redis redis-cli",
    ["fork", "pipelines", "reviewapps"]: "To make a copy, run: nomad deploy -name COPY -from APPLICATION -host NAME",
    ["domains:remove"]: "Name the host names that stay: nomad deploy -host NAME",
  ]
  /// Heroku's topics whose commands are ours without the topic, as `ps:scale` is.
  private static let topics: [String] = ["ps", "apps", "releases", "dyno", "auth"]

  /// The longest start of `TOPIC:COMMAND` that a table has, or else the word that is to be tried as ours.
  private static func entry(for word: String) -> String {
    let parts: [String] = word.split(separator: ":").map(String.init)
    let known: [String] = meanings.flatMap(\.key) + recipes.flatMap(\.key)
    if parts.count == 2, topics.contains(parts[0]), !known.contains(word) { return parts[1] }
    return parts.indices.map { parts[...$0].joined(separator: ":") }.last(where: known.contains) ?? word
  }

  /// Its first word as the tables have it. Kamal writes a space where Heroku has a colon.
  private static func takeCommand(from rest: inout ArraySlice<String>) -> String? {
    guard let first: String = rest.popFirst() else { return nil }
    guard let next: String = rest.first, (meanings.flatMap(\.key) + recipes.flatMap(\.key)).contains(first + ":" + next)
    else { return entry(for: first) }
    rest = rest.dropFirst()
    return first + ":" + next
  }

  /// What to do for a command that has no counterpart; nil for any other. The closures are those of `meaning`.
  static func recipe(for typed: [String], folder: () -> String?, running: (String) -> JobView?) -> String? {
    var rest: ArraySlice<String> = typed.drop(while: prefixes.contains)
    let text: String? = takeCommand(from: &rest).flatMap { word in recipes.first { $0.key.contains(word) }?.value }
    guard let text, text.includes("HOSTS") else { return text }
    let application: String? = Spellings.heroku.parts(of: Array(rest), []).files.first ?? folder()
    // The lines are pasted into a shell, so whoever can deploy must not be able to add one.
    let names: [String] = hostNames(of: application.flatMap(running)).filter { name in
      name.allSatisfy { $0.isLetter || $0.isNumber || ".-_".contains($0) }
    }
    let rule: String = (names.isEmpty ? ["example.com"] : names).map { "Host(`\($0)`)" }.joined(separator: " || ")
    return text.replacing("HOSTS", with: rule)
  }

  private static func hostNames(of job: JobView?) -> [String] {
    Set((job?.routeTags ?? []).flatMap(TraefikTags.hostNames)).sorted()
  }

  private static let shells = ["shell", "console", "ssh", "bash", "sh", "ps:exec"]

  /// The words to type after `nomad`; nil if `typed` is no such command. `folder` is the folder's application, and
  /// `running` finds an application in the cluster.
  static func meaning(
    of typed: [String], _ dispatcher: Dispatcher, folder: () -> String?, running: (String) -> JobView?
  ) -> [String]? {
    var rest = typed.drop(while: prefixes.contains)
    // Compose takes its files and its project before the command.
    var leading: [String] = []
    while rest.count > 2, rest.first?.hasPrefix("-") == true {
      leading += rest.prefix(2)
      rest = rest.dropFirst(2)
    }
    guard let word = takeCommand(from: &rest) ?? (typed == ["compose"] ? "up" : nil) else { return nil }
    var line = meanings.first { $0.key.contains(word) }?.value ?? word.split(separator: ":").map(String.init)
    if word == "down", rest.contains(where: ["-v", "--volumes"].contains) { line = ["remove"] }
    if let index: Int = rest.firstIndex(of: "--confirm") { rest = rest[..<index] + rest[index...].dropFirst(2) }
    // Heroku's option may follow the command that is to run, unless `--` precedes that.
    if word == "run", !rest.contains("--"), rest.count > 2, ["-a", "--app"].contains(rest[rest.endIndex - 2]) {
      rest = rest.suffix(2) + rest.dropLast(2)
    }
    // Heroku and Kamal take a whole command as one word.
    if line.first == "exec", let last: String = rest.last, last.contains(" "), !rest.contains("-c") {
      rest = rest.dropLast() + ["sh", "-c", last]
    }
    guard let command = dispatcher.command(for: line) else { return nil }
    guard let spellings = command.spellings else {
      guard line != [word] || typed.first?.contains(":") == true else { return nil }
      let named: String? = Spellings.heroku.parts(of: Array(rest), []).files.first
      return line + (command.commandLine.usage.hasSuffix("<job>") ? [named ?? folder() ?? "APPLICATION"] : [])
    }
    let options = command.commandLine.options
    let parts = spellings.parts(of: leading.filter { _ in !command.takesApplication } + rest, options)
    line += parts.options.filter { words in
      options.contains { $0.name == words[0].drop { $0 == "-" }.prefix { $0 != "=" } }
    }.flatMap { $0 }
    if line.contains("-reveal") { return line + parts.files }
    if word == "domains:add" {
      let present: [String] = hostNames(of: (parts.files.first ?? folder()).flatMap(running))
      return line + [parts.arguments.first ?? "NAME"] + present.flatMap { ["-host", $0] }
    }
    // A release is always of the whole application.
    guard command.takesApplication else { return line + parts.files }
    let project = leading.firstIndex(where: ["-p", "--project-name"].contains).map { leading[$0 + 1] }
    // An add-on has another name than the service that stands for it.
    var arguments: [String] = word == "addons" ? [] : parts.arguments + (shells.contains(word) ? ["sh"] : [])
    // Without a name, our `status` is about the whole cluster.
    let listsServices: Bool = ["ps", "addons"].contains(word) && arguments.isEmpty
    let application = project ?? parts.files.first ?? (listsServices ? folder() : nil)
    // Heroku and Kamal run a command in the web application unless they are told otherwise.
    if line.first == "exec", let groups: [TaskGroupView] = (application ?? folder()).flatMap(running)?.taskGroups,
      groups.count > 1, !groups.contains(where: { $0.name == arguments.first })
    {
      arguments.insert(groups.contains { $0.name == "web" } ? "web" : "SERVICE", at: 0)
    }
    return line + (application.map { [$0] } ?? []) + arguments
  }
}
