import Base
import Flags
import HTTP

/// The subcommands of `nomad volume`.
enum VolumeCommands {
  static var all: [Subcommand] {
    let yes = Option(.yes, help: "Do not ask for confirmation after a warning.")
    let shared: [Option] = [
      Option(.id, .string, "<prefix>", "Update the volume that has this ID or name."), yes,
      Option(.policyOverride, .switch, "", "", use: .ignored("there are no Sentinel policies")),
    ]
    return VolumeClaimCommands.all + VolumeDataCommands.all + CSICommands.all + [
      VolumeStatusCommand.make(), VolumeCopiesCommand.make(), VolumeGrowCommand.make(),
      Subcommand(
        words: ["volume", "create"], synopsis: "Make a new volume from a file", usage: "[options] <input>",
        help: "Creates the volume described in a file, unless it exists already. Use - to read from standard input.",
        options: [
          Option(.detach, help: "Do not wait for the volume to be ready."), JobCommands.verbose,
          Option(.beside, .string, "<volume>", "Use the node of this volume, so that one group can mount both."),
        ] + shared
      ) { submit(isNew: true, $0) },
      Subcommand(
        words: ["volume", "register"], synopsis: "Register an existing directory or CSI volume",
        usage: "[options] <input>",
        help: "Registers the volume described in a file. Use - to read from standard input.", options: shared
      ) { submit(isNew: false, $0) },
      Subcommand(
        words: ["volume", "delete"], synopsis: "Delete a volume", usage: "[options] <vol id>",
        help: "Deletes a volume, unless an allocation uses it. A registered directory stays.\n"
          + "The data of a host volume is set aside for a week, in which 'nomad volume restore' brings it back.",
        options: [
          Option(.type, .choice(["host", "csi"]), "<type>", default: "csi", "The type of the volume."),
          Option(.secret, .strings, "<key=value>", "A further secret for the CSI plugin."),
          Option(.force, help: "Forget a host volume even if its node is gone or cannot be reached."), yes,
          Option(.erase, help: "Erase the data of a host volume and its former copies at once."),
        ], run: delete),
      Subcommand(
        words: ["volume", "init"], synopsis: "Write a volume file to start from", usage: "[options] [<file>]",
        help: "Writes an example specification of a host volume, by default volume.hcl.",
        options: [
          Option(.json, help: "Write JSON."),
          Option(.type, .choice(["host"]), "<type>", default: "host", "Only host is supported."),
        ], usesAPI: false, run: writeExample),
    ]
  }

  /// Runs `volume create` if `isNew` is set, and `volume register` otherwise.
  private static func submit(isNew: Bool, _ call: Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <input>") }
    var wanted: RequestBody<VolumeField>
    do throws(SpecificationFile.Failure) {
      let bytes = try SpecificationFile.bytes(call.arguments[0], call)
      if let file = try CSIVolumeFile(bytes, name: call.arguments[0]) {
        return CSICommands.submit(file, isNew: isNew, call)
      }
      let file = try SpecificationFile.content(bytes, name: call.arguments[0], call, guessesJSON: true)
      guard file.text("type") == "host" else { return call.fail("The type of a volume must be \"host\" or \"csi\"") }
      wanted = try hostVolume(file)
    } catch {
      return call.fail("Error decoding the volume definition: \(error.text)")
    }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error \(isNew ? "creating" : "registering") volume") {
      if call.flags.isGiven(.id) {
        guard let (id, _) = try VolumeKind.host.find(call.flags.string(.id), client, call) else { return 1 }
        wanted[.id] = .string(id)
      }
      if isNew, let name = call.flags.ifGiven(.beside, call.flags.string) {
        let nodes = try VolumeKind.host.list(client).filter { $0.name == name || $0.id == name }.map(\.nodeID)
        guard nodes.count == 1 else {
          throw ClientError(text: "\(nodes.count) volumes are named \(name.goQuoted); give -beside the ID of one")
        }
        wanted[.nodeID] = .string(nodes[0])
      } else if let node = wanted[.nodeID]?.string {
        guard let id = NodeLookup.fullID(node, client, call) else { return 1 }
        wanted[.nodeID] = .string(id)
      }
      let requested = VolumeView(json: wanted.json)
      if requested.id.isEmpty {
        let isConfirmed = ImpactWarnings(client, call).confirmUnlessScripted { check throws(ClientError) in
          try check.warningsForCreating(requested)
        }
        guard isConfirmed else { return 1 }
      }
      let path = "/v1/volume/host/" + (isNew ? "create" : "register")
      let body = RequestBody<VolumeRequestField>([.volume: wanted.json])
      let response = try client.sendUnchecked("PUT", path, body: body.bytes)
      if response.status == 404, response.body.isEmpty {
        throw ClientError(text: "this agent has no dynamic host volumes; use host_volume in a client's configuration")
      }
      guard response.status == 200 else { throw ClientError(response) }
      let answer = try client.json(response).as(VolumeReplyView.self)
      if !answer.warnings.isEmpty, !answer.existed { call.console.print("Volume Warnings:\n\(answer.warnings)\n") }
      let volume = answer.volume
      let waits = isNew && !call.flags.bool(.detach)
      let verb = (waits ? "==> " : "") + (answer.existed ? "Kept the existing" : isNew ? "Created" : "Registered")
      call.console.print("\(verb) host volume \(volume.name) with ID \(volume.id)")
      guard waits else { return 0 }
      func log(_ text: String) { call.console.print("==> \(Timestamp(nanoseconds: call.system.now()).text): \(text)") }
      log("Monitoring volume \"\(IDShortener(isVerbose: call.flags.bool(.verbose))(volume.id))\"...")
      try waitUntilReady(volume, from: client.index(response), client)
      log("Volume \(volume.name.goQuoted) ready")
      return 0
    }
  }

  static func waitUntilReady(_ volume: VolumeView, from first: UInt64, _ client: APIClient) throws(ClientError) {
    // A volume that is already ready will not change again. Index 1 makes the blocking query return at once.
    var index = volume.state == "ready" ? 1 : first
    while true {
      let query = [("index", "\(max(1, index))"), ("namespace", volume.namespace), ("wait", "5000ms")]
      let answer = try client.getIndexed(VolumeKind.host.path(volume.id), query)
      switch VolumeView(json: answer.value).state {
      case "ready": return
      case "pending": index = answer.index
      case let state: throw ClientError(text: "its state is \(state.goQuoted)")
      }
    }
  }

  private static func delete(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else {
      return call.failWithUsage("Name a volume")
    }
    guard let client = call.client(), let kind = VolumeKind(rawValue: call.flags.string(.type)) else { return 1 }
    var failure = "Could not find existing \(kind.adjective) volume to delete"
    var mayBeHost = kind == .csi && call.arguments[0].allSatisfy { $0.isHexDigit || $0 == "-" }
    do throws(ClientError) {
      // A full ID is not looked up, because a volume that only its node knows appears in no list.
      let isFullID = kind == .host && client.namespace != "*" && Self.isUUID(call.arguments[0])
      let found = isFullID ? (call.arguments[0], client) : try kind.find(call.arguments[0], isExact: true, client, call)
      guard let (id, client) = found else { return 1 }
      guard
        kind == .csi
          || ImpactWarnings(client, call).confirmUnlessScripted({ check throws(ClientError) in
            let copies: [String] = try HeldCopy.phrases(ofVolumes: [id], check.client)
            return try check.warningsForDeleting(volume: id) + copies.map { "It takes \($0) along." }
          })
      else { return 1 }
      failure = "Error deleting volume"
      mayBeHost = false
      if kind == .csi {
        let secrets = HTTPHeader("X-Nomad-CSI-Secrets", call.flags.strings(.secret).joined(separator: ","))
        let response = try client.sendUnchecked(
          "DELETE", kind.path(id) + "/delete", headers: secrets.value.isEmpty ? [] : [secrets])
        guard response.status == 200 else { throw ClientError(response) }
      } else {
        try client.delete(
          kind.path(id), [FlagName.force, .erase].filter(call.flags.bool).map { ($0.rawValue, "true") })
      }
      call.console.print("Successfully deleted volume \(id.goQuoted)!")
      if kind == .host, !call.flags.bool(.erase) {
        VolumeChanges(client: ImpactWarnings(client, call).client, call: call).offerUndo(ofDeleting: [id])
      }
      return 0
    } catch {
      return call.fail("\(failure): \(error.text)" + (mayBeHost ? "\nFor a host volume, add -type host." : ""))
    }
  }

  static func isUUID(_ text: String) -> Bool {
    text.split(separator: "-").map { $0.count(where: \.isHexDigit) } == [8, 4, 4, 4, 12] && text.count == 36
  }

  // MARK: The file

  private static func writeExample(_ call: inout Invocation) -> Int32 {
    let isJSON = call.flags.bool(.json)
    let name = call.arguments.first ?? (isJSON ? "volume.json" : "volume.hcl")
    if call.system.exists(name) { return call.fail("Volume specification \(name.goQuoted) already exists") }
    let capabilities = ["single-node-single-writer", "single-node-reader-only"].map { mode -> JSONValue in
      ["access_mode": .string(mode), "attachment_mode": "file-system"]
    }
    let json: JSONValue = [
      "type": "host", "name": "data", "plugin_id": "mkdir", "capability": .array(capabilities),
      "parameters": ["mode": "0755"],
    ]
    return ExampleCommands.save(
      isJSON ? json.text(pretty: true) : example, as: name, noun: "volume specification", call)
  }

  private static let example = """
    type      = "host"
    name      = "data"  # what jobs give as the source of a volume
    plugin_id = "mkdir" # makes a directory in the client's data_dir

    # Without node_id, node_pool or constraint blocks, any node is chosen.

    # One instance writes at a time. A job's volume block must name this access_mode.
    capability {
      access_mode     = "single-node-single-writer"
      attachment_mode = "file-system"
    }

    # For jobs whose volume block has read_only = true.
    capability {
      access_mode     = "single-node-reader-only"
      attachment_mode = "file-system"
    }

    parameters {
      mode = "0755" # also: uid, gid
    }

    """

  /// The request for the host volume that a file describes.
  static func hostVolume(_ file: JSONValue) throws(SpecificationFile.Failure) -> RequestBody<VolumeField> {
    try fields(of: file.without("type"), names: volumeFields)
  }

  /// Maps HCL keys to API field names.
  private static let volumeFields: [String: VolumeField] = [
    "id": .id, "name": .name, "namespace": .namespace, "plugin_id": .pluginID, "node_id": .nodeID,
    "node_pool": .nodePool, "host_path": .hostPath, "parameters": .parameters, "capacity": .capacityBytes,
    "capacity_min": .requestedCapacityMinBytes, "capacity_max": .requestedCapacityMaxBytes,
    "capability": .requestedCapabilities, "constraint": .constraints,
  ]
  private static let blockFields: [String: [String: VolumeField]] = [
    "capability": ["access_mode": .accessMode, "attachment_mode": .attachmentMode],
    "constraint": ["attribute": .lTarget, "operator": .operand, "value": .rTarget],
  ]

  private static func fields(of block: JSONValue, names: [String: VolumeField]) throws(SpecificationFile.Failure)
    -> RequestBody<VolumeField>
  {
    // Only a constraint block has the key `operator`. It defaults to `=`, and keys such as `regexp` are shorthands that
    // set both the operator and the value.
    var result: RequestBody<VolumeField> = names["operator"] == nil ? [:] : [.operand: "="]
    for key in block.object?.members.map(\.name) ?? [] {
      if names["operator"] != nil, ["version", "semver", "regexp", "set_contains"].contains(key) {
        result[.operand] = .string(key)
        result[.rTarget] = .string(block.text(key))
        continue
      }
      guard let name = names[key] else { throw SpecificationFile.Failure(text: "unknown setting \(key.goQuoted)") }
      if let inner = blockFields[key] {
        var blocks: [JSONValue] = []
        for one in block[key]?.array ?? [block[key] ?? .null] {
          blocks.append(try fields(of: one, names: inner).json)
        }
        result[name] = .array(blocks)
      } else if let map = block.block(key) {
        let texts = map.members.map {
          JSONObject.Member(name: $0.name, value: .string($0.value.string ?? $0.value.text()))
        }
        result[name] = .object(JSONObject(members: texts))
      } else {
        let isSize = [.capacityBytes, .requestedCapacityMinBytes, .requestedCapacityMaxBytes].contains(name)
        result[name] = isSize ? .integer(try bytes(block.text(key))) : .string(block.text(key))
      }
    }
    return result
  }

  /// Parses a size such as `10MiB`, `1.5 GB`, `2g` or a number.
  private static func bytes(_ text: String) throws(SpecificationFile.Failure) -> Int64 {
    guard let size = ByteSize.parse(text)
    else { throw SpecificationFile.Failure(text: "\(text.goQuoted) is not a size, such as \"10GiB\"") }
    return size
  }
}
