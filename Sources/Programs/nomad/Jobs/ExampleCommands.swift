import Flags
import HTTP

/// The `init` commands, which write example files.
enum ExampleCommands {
  static var all: [Subcommand] {
    let job = Subcommand(
      words: ["job", "init"], synopsis: "Write a job file to start from", usage: "[options] [<file>]",
      help: "Writes an example job file, by default example.nomad.hcl, or converts a Compose file.",
      options: [
        Option(.short, help: "Omit comments."),
        Option(.connect, help: "Write a Consul service mesh example."),
        Option(.template, .string, "<name>", "Use the template in the variable nomad/job-templates/<name>."),
        Option(.listTemplates, help: "List the available templates."),
        Option(.tutorial, help: "Write the tutorial's files: PostgreSQL, and an application behind HTTPS."),
        Option(.from, .strings, "<path>", "Convert a Compose file. Repeat it to merge several."),
        Option(.name, .string, "<name>", "With -from, the application's name."),
        Option(.host, .strings, "[<service>[:<port>]=]<name>", "With -from, serve this host name. Repeatable."),
      ], run: job)
    return [
      job, job.alias("init"),
      specification(
        ["node", "pool"], noun: "node pool", file: "pool.nomad", hcl: poolText,
        json: ["Name": "example", "Description": "Example node pool", "Meta": ["owner": "ops"]]),
      specification(
        ["var"], noun: "variable", file: "spec.nv", hcl: variableText,
        json: ["Path": "path/to/variable", "Items": ["key": "value"]]),
    ]
  }

  private static func specification(_ group: [String], noun: String, file: String, hcl: String, json: JSONValue)
    -> Subcommand
  {
    Subcommand(
      words: group + ["init"], synopsis: "Write a \(noun) file to start from", usage: "[options] [<file>]",
      help: "Writes an example \(noun) specification, by default \(file).hcl.",
      options: [
        Option(.out, .choice(["hcl", "json"]), "<format>", default: "hcl", "hcl or json."),
        Option(.quiet, help: "Print nothing."),
      ], usesAPI: false
    ) { call in
      let format = call.flags.string(.out)
      let name = call.arguments.first ?? "\(file).\(format)"
      if call.system.exists(name) { return call.fail("File \(name.goQuoted) already exists") }
      if group == ["var"], format == "json", !call.flags.bool(.quiet) {
        call.console.print("Set \"Path\" and \"Items\", then store it with 'nomad var put @\(name)'.")
        call.console.error("In templates, keys with dots or dashes must be read with 'index'.")
      }
      return save(format == "hcl" ? hcl : json.text(pretty: true), as: name, noun: noun + " specification", call)
    }
  }

  private static func job(_ call: inout Invocation) -> Int32 {
    if call.flags.isGiven(.from) { return ComposeCommand.run(call) }
    if call.flags.isGiven(.name) || call.flags.isGiven(.host) {
      return call.failWithUsage("-name and -host need -from")
    }
    if call.flags.bool(.tutorial) { return tutorial(call) }
    guard let client = call.client() else { return 1 }
    let name = call.arguments.first ?? "example.nomad.hcl"
    let prefix = "nomad/job-templates/"
    let example = call.flags.bool(.connect) ? connectText : jobText
    let lines = example.split(separator: "\n", omittingEmptySubsequences: false)
    // `-short` drops the comments, which in the examples always have lines of their own.
    var text = lines.filter { !call.flags.bool(.short) || !$0.contains("#") }.joined(separator: "\n")
    do throws(ClientError) {
      if call.flags.bool(.listTemplates) {
        let found = try client.list("/v1/vars", [("prefix", prefix)], of: VariableView.self)
        for one in found { call.console.print(String(one.path.dropFirst(prefix.count))) }
        return found.isEmpty ? call.fail("No variables in nomad/job-templates") : 0
      }
      if call.flags.isGiven(.template) {
        let response = try client.sendUnchecked(
          "GET", "/v1/var/" + prefix + call.flags.string(.template).percentEncoded())
        if response.status == 404 { return call.fail("Variable not found") }
        guard response.status == 200 else { throw ClientError(response) }
        text = try client.json(response).as(VariableView.self).items.json.text("template")
        if text.isEmpty { return call.fail("The variable has no item \"template\"") }
      }
    } catch {
      return call.fail("Error retrieving job templates: \(error.text)")
    }
    if call.system.exists(name) { return call.fail("Job '\(name)' already exists") }
    return save(text, as: name, noun: "job file", call)
  }

  private static func tutorial(_ call: Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("-tutorial takes no file name") }
    if let other = [FlagName.short, .connect, .template, .listTemplates].first(where: call.flags.isGiven) {
      return call.failWithUsage("-tutorial cannot be combined with -\(other)")
    }
    if let existing = TutorialFiles.all.first(where: { call.system.exists($0.name) }) {
      return call.fail("File \(existing.name.goQuoted) already exists; move it, or use another directory")
    }
    for file in TutorialFiles.all {
      guard save(file.text, as: file.name, noun: file.noun, call) == 0 else { return 1 }
    }
    return 0
  }

  static func save(_ text: String, as name: String, noun: String, _ call: Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.failWithUsage("Name at most one file")
    }
    do throws(SystemError) { try writeFile(call.system.absolute(name), Array(text.utf8)) } catch {
      return call.fail("Failed to write \(name.goQuoted): \(error.text)")
    }
    if !call.flags.bool(.quiet) { call.console.print("Example \(noun) written to \(name)") }
    return 0
  }

  private static let jobText = """
    job "example" {
      # The tasks of a group run together on one node.
      group "cache" {
        count = 1

        # Time between leaving the service catalog and stopping, so that no request is lost.
        shutdown_delay = "5s"

        # Maps a dynamic port on the node to port 6379 in the container.
        network {
          port "db" {
            to = 6379
          }
        }

        # "nomad service info redis" shows the address.
        service {
          name     = "redis"
          port     = "db"
          provider = "nomad"
        }

        task "redis" {
          driver = "docker"

          config {
            image = "redis:7"
            ports = ["db"]
          }

          # In MHz and MB.
          resources {
            cpu    = 500
            memory = 256
          }
        }
      }
    }

    """

  private static let connectText = """
    # Requires the private network, or else clients with Consul.
    job "mesh" {
      group "cache" {
        shutdown_delay = "5s"

        network {
          mode = "bridge"
        }

        # Other groups reach this service by listing it in their sidecar's upstreams.
        service {
          name     = "redis"
          port     = "6379"
          provider = "consul"

          connect {
            sidecar_service {}
          }
        }

        task "redis" {
          driver = "docker"

          config {
            image = "redis:7"
          }
        }
      }
    }

    """

  private static let poolText = """
    node_pool "example" {
      description = "Example node pool"

      meta {
        owner = "ops"
      }
    }

    """

  private static let variableText = """
    path = "path/to/variable"

    items {
      key = "value"
    }

    """
}
