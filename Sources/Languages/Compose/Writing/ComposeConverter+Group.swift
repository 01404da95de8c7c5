import Base
import JobFile
import Workload

/// The group of a service, and the task that fills its volumes.
extension ComposeConverter {
  func writeGroup(_ service: ComposeService, to group: inout JobTree) throws {
    // Visitors come to this port through the application's own web server, so it must accept connections.
    let watched = service.isOnHost ? nil : service.backendPort
    let own = service.endpoints.isEmpty ? [watched].compactMap { $0 } : service.endpoints.map(\.port)
    let ports =
      own.map { ComposePort(target: $0, published: service.isOnHost ? $0 : nil, isPublic: false) } + service.ports
    secrets.begin(service.name)
    var environment = (service["environment"]?.useMembers() ?? []).map {
      (name: $0.name, text: secrets.hiding(environmentVariable: $0.name, $0.value))
    }
    let check = try check(of: service, environment: &environment)
    let release = ComposeRelease(service: service)
    let aliases = names(of: service).enumerated().dropFirst().filter { $0.element.contains("_") }
    if service.pausesForVolume {
      note(
        "\(service.name) writes to a volume, so each release stops it first, and visitors get errors meanwhile. If two "
          + "instances can share its files, as with uploads but not with a database, add "
          + "deploy: {update_config: {order: start-first}}.", at: service.value)
    }
    if service.sourceState == .awaitsTakeover, service.sharesTreeWithCanary {
      note(
        "This release stops \(service.name) first, to take over what it has written to its mounts.", at: service.value)
    }
    if let text = service.schedule, GroupSchedule(text, of: "")?.zone == "UTC", !text.hasSuffix("UTC"),
      let zone = service["environment"]?["TZ"], zone.text?.hasSuffix("UTC") == false
    {
      note("TZ does not apply to x-schedule, which is in UTC. Write the zone after its five fields.", at: zone)
    }
    if let text = service.addressNote(names: names(of: service), among: services) {
      note(text, at: service["deploy"]?["replicas"] ?? service.value)
    }

    group.set("count", service.count == 1 ? nil : service.count)
    // The proxies need time to turn to other instances. An own web server keeps its connections until the stop.
    let handsOver = !service.endpoints.isEmpty && (service.hasCanary || service.count > 1)
    // Nobody has to turn away from a single worker. Without any delay, the servers would warn.
    group.set("shutdown_delay", handsOver ? "5s" : release.isWorker && service.writerCount == 1 ? "10ms" : "1s")
    group.set("meta", map: try release.meta() + aliases.map { ("alias\($0.offset)", $0.element) })
    try release.write(to: &group)
    group.block("network") { network in
      for port in ports {
        network.block("port", port.label) {
          $0.set("static", port.published)
          $0.set("to", port.target)
          $0.set("host_network", port.isPublic ? "public" : nil)
        }
      }
    }
    if !service.kept.isEmpty || service.hasHostZone || !service.mountedFiles.isEmpty {
      let ability = service.mountedFiles.isEmpty ? KeptPath.attribute : MountedFiles.attribute
      group.block("constraint") {
        $0.set("attribute", term: .variable("attr." + ability.name))
        $0.set("operator", "is_set")
      }
    }
    for position in (service.mounts.map(\.volume) + service.kept.map(\.volume)).map(\.position).distinct.sorted() {
      let volume = volumes[position]
      let mounts = service.mounts.filter { $0.volume === volume }
      let isReadOnly = !mounts.isEmpty && mounts.allSatisfy(\.isReadOnly)
      group.block("volume", volume.label) {
        $0.set("type", "host")
        $0.set("source", name(of: volume))
        $0.set("access_mode", isReadOnly ? nil : volume.accessMode)
        $0.set("read_only", if: isReadOnly)
        $0.set("sticky", if: service.count == 1)
      }
    }
    writeServices(of: service, ports: ports.prefix(own.count).map(\.label), check: check, to: &group)
    try group.block("task", service.name) { try writeTask(service, environment: environment, ports: ports, to: &$0) }
    writeSeed(for: service, to: &group)
  }

  // MARK: Services

  private func writeServices(of service: ComposeService, ports: [String], check: JobTree, to group: inout JobTree) {
    for (index, name) in names(of: service).enumerated() {
      var term = JobTree.Term.text(name)
      if name.contains("_") {
        group.comment("The name \(name) has an underscore, which is allowed only through a variable.")
        term = .variable(index == 0 ? "NOMAD_GROUP_NAME" : "NOMAD_META_alias\(index)")
      }
      group.block("service") { block in
        block.set("name", term: term)
        guard index == 0 else { return block.set("tags", list: networkTags(of: service)) }
        block.set("port", ports.first)
        block.set("tags", list: (service.endpoints.first?.tags ?? []) + service.accessTags + networkTags(of: service))
        block.block("check") { $0 = check }
      }
    }
    for (endpoint, label) in zip(service.endpoints, ports).dropFirst() {
      group.block("service") {
        $0.set("name", "\(service.name.slug)-\(endpoint.port)")
        $0.set("port", label)
        $0.set("tags", list: endpoint.tags + networkTags(of: service))
      }
    }
  }

  /// Empty if every service of the file may reach every other anyway.
  private func networkTags(of service: ComposeService) -> [String] {
    hasSeparateNetworks ? service.networks.sorted().map { JobAccess.networkPrefix + $0 } : []
  }

  /// A check sees the task's environment but not its `secret` block, so `environment` gets the secrets that it needs.
  private func check(of service: ComposeService, environment: inout [(name: String, text: HiddenText)]) throws
    -> JobTree
  {
    var check = JobTree()
    guard let given = service["healthcheck"], let command = service.check.first, !service.isStep,
      service.schedule == nil
    else {
      return check
    }
    // The client would replace `${NAME}` itself, and the shell would then interpret the characters of the password.
    let delicate = service.map("environment").filter { command.hasSuffix("sh") && $0.text != $0.text.shellQuoted }
    let arguments = secrets.hiding(words: Array(service.tracedCheck.dropFirst()), owner: service.name + "_CHECK").map {
      $0.joined { text in
        guard text.includes("${") else { return text }
        return delicate.reduce(text) { $0.parts(separatedBy: "${\($1.name)}").joined(separator: "${\($1.name)-}") }
      } secret: { index in
        let whole = HiddenText(pieces: [.secret(index)])
        if let holder = environment.first(where: { $0.text == whole }) { return "${\(holder.name)}" }
        environment.append(("CHECK_" + secrets.items[index].name, whole))
        return "${CHECK_\(secrets.items[index].name)}"
      }
    }
    check.set("type", "script")
    check.set("task", service.name)
    check.set("command", command)
    check.set("args", list: arguments)
    for key in ["interval", "timeout"] { check.set(key, "\(try given[key]?.seconds() ?? 30)s") }
    return check
  }

  // MARK: New volumes

  private func writeSeed(for service: ComposeService, to group: inout JobTree) {
    guard !service.seeds.isEmpty else { return }
    let name = "fill-volumes".unlike([service.name])
    var steps = [#"fill() { [ ! -d "$1" ] || [ -n "$(ls -A $2)" ] || cp -a "$1/." $2; }"#]
    steps += service.seeds.map { "fill \($0.path.shellQuoted) /new/\($0.volume.label)" }
    group.comment("Gives an empty volume the image's files and owner, as Docker does.")
    group.block("task", name) { task in
      task.set("driver", "docker")
      task.set("user", "0")
      task.block("config") {
        $0.set("image", service.image)
        $0.set("entrypoint", list: ["sh", "-ec"])
        $0.set("command", term: .driverText(steps.joined(separator: "; ")))
      }
      task.block("resources") { $0.set("memory", 128) }
      for (volume, _) in service.seeds {
        task.block("volume_mount") {
          $0.set("volume", volume.label)
          $0.set("destination", "/new/" + volume.label)
        }
      }
      task.block("lifecycle") { $0.set("hook", "prestart") }
    }
  }
}
