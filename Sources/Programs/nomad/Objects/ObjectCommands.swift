import Base
import Flags
import HTTP

/// The commands for namespaces and services.
enum ObjectCommands {
  static var all: [Subcommand] {
    let json = JobCommands.json
    let verbose = JobCommands.verbose
    return [
      Subcommand(
        words: ["namespace", "list"], synopsis: "Show which namespaces there are", usage: "[options]",
        help: "Lists the namespaces.",
        options: [json], run: namespaces),
      Subcommand(
        words: ["namespace", "status"], synopsis: "Show one namespace's settings", usage: "[options] <namespace>",
        help: "Shows a namespace.", options: [json], run: namespace),
      Subcommand(
        words: ["namespace", "inspect"], synopsis: "Print a namespace as JSON", usage: "[options] <namespace>",
        help: "Prints a namespace as JSON.", options: [json], run: inspectNamespace),
      Subcommand(
        words: ["namespace", "apply"], synopsis: "Add a namespace, or change its settings", usage: "[options] <input>",
        help: "Creates or updates a namespace. The input is its name, a file, or - for standard input.",
        options: [
          Option(.description, .string, "<text>", "Namespace description."),
          Option(.quota, .string, "<name>", "Quota to attach."),
          json,
        ], run: applyNamespace),
      Subcommand(
        words: ["namespace", "delete"], synopsis: "Remove an empty namespace", usage: "[options] <namespace>",
        help: "Deletes a namespace that runs no jobs. With ACLs, it names what goes with it, and what stays.",
        options: [Option(.yes, help: "Do not ask for confirmation.")], run: deleteNamespace),
      Subcommand(
        words: ["service", "list"], synopsis: "List the services that jobs offer", usage: "[options]",
        help: "Lists the registered services.", options: [json], run: services),
      Subcommand(
        words: ["service", "info"], synopsis: "Show the addresses of a service",
        usage: "[options] <service_name>", help: "Shows where a service runs.",
        options: Paging.options + [json, verbose],
        run: service),
      Subcommand(
        words: ["service", "delete"], synopsis: "Remove one instance of a service from the catalogue",
        usage: "[options] <service_name> <service_id>", help: "Removes a stale service registration.",
        run: deleteService),
    ]
  }

  /// The exact name match, or the only prefix match.
  static func pick<Object: NamedView>(_ name: String, _ found: [Object]) -> Object? {
    found.first { $0.name == name } ?? (found.count == 1 ? found[0] : nil)
  }

  static func nameTable(_ found: [some NamedView]) -> String {
    table(
      [["Name", "Description"]] + found.map { [$0.name, $0.description] }.sorted { $0[0] < $1[0] })
  }

  /// Removes the hash, which only servers need.
  static func withoutHash(_ value: JSONValue) -> JSONValue {
    guard case .object(var object) = value else { return value }
    object.members.removeAll { $0.name == "Hash" }
    return .object(object)
  }

  // MARK: Namespaces

  private static func namespaces(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error retrieving namespaces") {
      let found = try client.list("/v1/namespaces", of: NamespaceView.self)
      if call.wantsJSONOrTemplate {
        return call.printJSONOrTemplate(.array(found.newestFirst.map { withoutHash($0.json) }))
      }
      call.console.print(nameTable(found))
      return 0
    }
  }

  private static func findNamespace(_ call: Invocation) throws(ClientError) -> NamespaceView? {
    guard let client = call.client() else { return nil }
    let name = call.arguments[0]
    let found = try client.list("/v1/namespaces", [("prefix", name)], of: NamespaceView.self)
    if found.isEmpty { throw ClientError(text: "Namespace \"\(name)\" matched no namespaces") }
    if let namespace = pick(name, found) { return NamespaceView(json: withoutHash(namespace.json)) }
    call.console.error("Prefix matched multiple namespaces\n\n" + nameTable(found))
    return nil
  }

  private static func inspectNamespace(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <namespace>") }
    return call.attempt("Error retrieving namespaces") {
      try findNamespace(call).map(call.printJSONOrTemplate) ?? 1
    }
  }

  private static func namespace(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <namespace>") }
    return call.attempt("Error retrieving namespaces") {
      guard let namespace = try findNamespace(call) else { return 1 }
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(namespace) }
      let capabilities = namespace.capabilities
      func list(_ texts: [String], none: String = "") -> String {
        texts.isEmpty ? none : texts.joined(separator: ",")
      }
      call.console.print(
        keyValues([
          ("Name", namespace.name), ("Description", namespace.description),
          ("Quota", namespace.quota), ("Enabled Drivers", list(capabilities.enabledTaskDrivers, none: "*")),
          ("Disabled Drivers", list(capabilities.disabledTaskDrivers)),
          ("Enabled Network Modes", list(capabilities.enabledNetworkModes, none: "*")),
          ("Disabled Network Modes", list(capabilities.disabledNetworkModes)),
        ]))
      let meta = namespace.meta
      if !meta.isEmpty {
        call.console.section("Metadata", keyValues(meta.map { ($0.name, $0.value.string ?? "") }))
      }
      return 0
    }
  }

  private static func applyNamespace(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <input>") }
    guard let client = call.client() else { return 1 }
    var name = call.arguments[0]
    var namespace = RequestBody<NamespaceField>()
    // A folder is often named like its namespace. Nomad 1.11.3 takes that argument as a name too.
    let isFile = call.flags.bool(.json) || name == "-" || (call.system.exists(name) && !call.system.exists(name + "/."))
    if isFile {
      guard !call.flags.isGiven(.quota) else { return call.fail("-quota does not apply to a file; set quota in it") }
      do throws(SpecificationFile.Failure) {
        namespace = try readNamespace(name, call)
      } catch {
        return call.fail(error.text)
      }
      name = NamespaceView(json: namespace.json).name
    }
    return call.attempt("Error applying namespace") {
      if !isFile {
        let old = try client.sendUnchecked("GET", "/v1/namespace/\(name.percentEncoded())")
        guard old.status == 200 || old.status == 404 else { throw ClientError(old) }
        if old.status == 200 { namespace = RequestBody(editing: try client.json(old)) }
        namespace[.name] = .string(name)
        for (option, field) in [(FlagName.description, NamespaceField.description), (.quota, .quota)]
        where call.flags.isGiven(option) {
          namespace[field] = .string(call.flags.string(option))
        }
      }
      try client.put("/v1/namespace", [], namespace)
      call.console.print("Successfully applied namespace \"\(name)\"!")
      return 0
    }
  }

  private static func readNamespace(_ name: String, _ call: Invocation) throws(SpecificationFile.Failure)
    -> RequestBody<NamespaceField>
  {
    let content = try SpecificationFile.content(name, call)
    if call.flags.bool(.json) {
      // The API ignores keys that it does not know, as observed with Nomad 1.11.3.
      for member in content.object?.members ?? [] where member.name.lowercased() == "capabilities" {
        try refuse(keysOf: member.value, except: capabilityKeys.map(\.field.rawValue), ignoresCase: true)
      }
      let blocks = ["node_pool_config", "vault", "consul"]
      if let key = blocks.first(where: { content[$0] != nil }) { throw unsupported(key) }
      return RequestBody(editing: content)
    }
    try refuse(keysOf: content, except: ["name", "description", "quota", "meta", "capabilities"])
    var namespace = RequestBody<NamespaceField>()
    for (word, field) in [("name", NamespaceField.name), ("description", .description), ("quota", .quota)] {
      namespace[field] = .string(content.text(word))
    }
    if let meta = content.block("meta") { namespace[.meta] = .object(meta) }
    guard content["capabilities"] != nil else { return namespace }
    guard let block = content.block("capabilities"), content.rows("capabilities").count <= 1 else {
      throw SpecificationFile.Failure(text: "\"capabilities\" must be one block")
    }
    try refuse(keysOf: .object(block), except: capabilityKeys.map(\.word))
    var capabilities = RequestBody<NamespaceCapabilityField>()
    for (word, field) in capabilityKeys { capabilities[field] = block[word] }
    namespace[.capabilities] = capabilities.json
    return namespace
  }

  private static let capabilityKeys: [(word: String, field: NamespaceCapabilityField)] = [
    ("enabled_task_drivers", .enabledTaskDrivers), ("disabled_task_drivers", .disabledTaskDrivers),
    ("enabled_network_modes", .enabledNetworkModes), ("disabled_network_modes", .disabledNetworkModes),
  ]

  /// Rejects unknown keys. Ignoring one could drop a restriction, such as `node_pool_config` or a misspelt capability.
  private static func refuse(
    keysOf block: JSONValue, except known: [String], ignoresCase: Bool = false
  ) throws(SpecificationFile.Failure) {
    for key in block.object?.members.map(\.name) ?? []
    where !known.contains(where: { ignoresCase ? $0.lowercased() == key.lowercased() : $0 == key }) {
      throw unsupported(key)
    }
  }

  private static func unsupported(_ key: String) -> SpecificationFile.Failure {
    SpecificationFile.Failure(text: "\(key.goQuoted) is not supported in a namespace; correct or remove it")
  }

  private static func deleteNamespace(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <namespace>") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error deleting namespace") {
      let belongings = try NamespaceBelongings(of: call.arguments[0], client)
      guard belongings.confirm(call) else { return 1 }
      // In this order, an interruption leaves no token without its namespace, and a repeat finishes the work.
      try belongings.endAccess()
      if !belongings.isRemnant { try client.delete("/v1/namespace/\(call.arguments[0].percentEncoded())", []) }
      call.console.print("Successfully deleted namespace \"\(call.arguments[0])\"!")
      return 0
    }
  }

  // MARK: Services

  private static func tags(_ service: ServiceRegistrationView) -> String { "[\(service.tags.joined(separator: ","))]" }

  private static func services(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error listing service registrations") {
      let namespaces = try client.get("/v1/services")
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(namespaces) }
      let withNamespace = client.namespace == "*"
      var rows: [[String]] = []
      for namespace in namespaces.list(of: ServiceListView.self) {
        for service in namespace.services {
          rows.append(
            [service.serviceName] + (withNamespace ? [namespace.namespace] : []) + [tags(service)])
        }
      }
      let header = ["Service Name"] + (withNamespace ? ["Namespace"] : []) + ["Tags"]
      call.console.print(
        rows.isEmpty ? "No service registrations found" : table([header] + rows.sorted { $0[0] < $1[0] }))
      return 0
    }
  }

  private static func service(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else {
      return call.failWithUsage("This command takes one argument: <service_name>")
    }
    guard var client = call.client() else { return 1 }
    let name = call.arguments[0]
    let filter = Paging.parameters([(.filter, "filter")], call)
    return call.attempt("Error listing service registrations") {
      let found = try client.list("/v1/services", [("prefix", name)] + filter, of: ServiceListView.self)
      let namespace = found.first { $0.services.contains { $0.serviceName == name } }
      client.namespace = namespace?.namespace ?? client.namespace
      let response = try client.send("GET", "/v1/service/\(name.percentEncoded())", Paging.query(call))
      let registrations = try client.json(response)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(registrations) }
      let rows = registrations.list(of: ServiceRegistrationView.self)
      if rows.isEmpty {
        call.console.print("No service registrations found")
      } else if call.flags.bool(.verbose) {
        for row in rows { call.console.print(details(row) + "\n") }
      } else {
        let id = IDShortener(isVerbose: false)
        call.console.print(
          table(
            [["Job ID", "Address", "Tags", "Node ID", "Alloc ID"]]
              + rows.map {
                [$0.jobID, address($0), tags($0), id($0.nodeID), id($0.allocID)]
              }))
      }
      Paging.printNext(response, call, before: call.arguments[0])
      return 0
    }
  }

  private static func deleteService(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 2 else {
      return call.failWithUsage("Name a service, and the ID of one of its instances")
    }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error deleting service registration") {
      try client.delete("/v1/service/" + call.arguments.map { $0.percentEncoded() }.joined(separator: "/"), [])
      call.console.print("Successfully deleted service registration")
      return 0
    }
  }

  private static func address(_ service: ServiceRegistrationView) -> String {
    let host = service.address
    return (host.contains(":") ? "[\(host)]" : host) + ":\(service.port)"
  }

  private static func details(_ service: ServiceRegistrationView) -> String {
    keyValues([
      ("ID", service.id), ("Service Name", service.serviceName),
      ("Namespace", service.namespace), ("Job ID", service.jobID),
      ("Alloc ID", service.allocID), ("Node ID", service.nodeID),
      ("Datacenter", service.datacenter), ("Address", address(service)), ("Tags", tags(service)),
    ])
  }
}
