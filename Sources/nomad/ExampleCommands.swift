import Flags
import HTTP

/// The `init` commands, which write a file to start from.
enum ExampleCommands {
  static var all: [Subcommand] {
    let job = Subcommand(
      words: ["job", "init"], synopsis: "Create an example job file", usage: "[options] [<file>]",
      help: "Writes a job file to start from, by default example.nomad.hcl.",
      options: [
        .init("short", help: "Leave out the comments."),
        .init("connect", help: "Write a job for Consul's service mesh, which only Nomad's clients run."),
        .init("template", .string, "<name>", "Take the file from the variable nomad/job-templates/<name>."),
        .init("list-templates", help: "List those templates."),
      ], run: job)
    return [
      job, job.also("init"),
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
      words: group + ["init"], synopsis: "Create an example \(noun) specification file", usage: "[options] [<file>]",
      help: "Writes a \(noun) specification to start from, by default \(file).hcl.",
      options: [
        .init("out", .choice(["hcl", "json"]), "<format>", default: "hcl", "hcl or json."),
        .init("quiet", help: "Print nothing."),
      ], usesAPI: false
    ) { call in
      let format = call.flags.string("out")
      let name = call.arguments.first ?? "\(file).\(format)"
      if call.system.exists(name) { return call.fail("File \(name.goQuoted) already exists") }
      if group == ["var"], format == "json", !call.flags.bool("quiet") {
        call.console.print("Set \"Path\" and \"Items\", then store it with 'nomad var put @\(name)'.")
        call.console.error("Templates cannot read keys with dots or dashes as fields; they need 'index' for those.")
      }
      return save(format == "hcl" ? hcl : json.text(pretty: true), as: name, noun: noun + " specification", call)
    }
  }

  private static func job(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    let (name, folder) = (call.arguments.first ?? "example.nomad.hcl", "nomad/job-templates/")
    let example = call.flags.bool("connect") ? connectText : jobText
    let lines = example.split(separator: "\n", omittingEmptySubsequences: false)
    var text = lines.filter { !call.flags.bool("short") || !$0.contains("#") }.joined(separator: "\n")
    do throws(ClientError) {
      if call.flags.bool("list-templates") {
        let found = try client.get("/v1/vars", [("prefix", folder)]).array ?? []
        for one in found { call.console.print(String(one.text("Path").dropFirst(folder.count))) }
        return found.isEmpty ? call.fail("No variables in nomad/job-templates") : 0
      }
      if call.flags.isGiven("template") {
        let response = try client.sendAny("GET", "/v1/var/" + folder + call.flags.string("template").percentEncoded())
        if response.status == 404 { return call.fail("Variable not found") }
        guard response.status == 200 else { throw ClientError(text: APIClient.refusal(response)) }
        text = try client.json(response)["Items"]?.text("template") ?? ""
        if text.isEmpty { return call.fail("The variable has no item \"template\"") }
      }
    } catch {
      return call.fail("Error retrieving job templates: \(error.text)")
    }
    if call.system.exists(name) { return call.fail("Job '\(name)' already exists") }
    return save(text, as: name, noun: "job file", call)
  }

  private static func save(_ text: String, as name: String, noun: String, _ call: Invocation) -> Int32 {
    guard call.arguments.count <= 1 else { return call.misuse("This command takes either no arguments or one: <file>") }
    do throws(SystemError) { try writeFile(call.system.absolute(name), Array(text.utf8)) } catch {
      return call.fail("Failed to write \(name.goQuoted): \(error.text)")
    }
    if !call.flags.bool("quiet") { call.console.print("Example \(noun) written to \(name)") }
    return 0
  }

  private static let jobText = """
    job "example" {
      # The tasks of a group run together on one node.
      group "cache" {
        count = 1

        # A free port of the node leads to port 6379 of the container.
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
    # Needs Consul, and Nomad's own agent on the clients.
    job "mesh" {
      group "cache" {
        network {
          mode = "bridge"
        }

        # Other groups reach it by naming it in the upstreams of their sidecar.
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
