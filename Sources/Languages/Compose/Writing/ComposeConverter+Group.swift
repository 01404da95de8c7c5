import Base

/// The group of a service, and the small tasks that do what Compose does around a container.
extension ComposeConverter {
  func writeGroup(_ service: ComposeService, to group: inout JobText) throws {
    let tags = tags(of: service)
    let ports = try ports(of: service, tags: tags)
    var environment = service.map("environment").map {
      (name: $0.name, text: secrets.hiding(variable: $0.name, $0.text))
    }
    let check = try check(of: service, environment: &environment)

    group.set("count", service.count == 1 ? nil : service.count)
    group.set("shutdown_delay", tags.isEmpty ? "1s" : "5s")
    try writeRestart(of: service, to: &group)
    let isExclusive = ports.contains { $0.published != nil } || !service.mounts.isEmpty
    writeUpdate(of: service, hasCanary: !tags.isEmpty && !isExclusive, to: &group)
    group.block("network") { network in
      for port in ports {
        network.block("port", port.label) {
          $0.set("static", port.published)
          $0.set("to", port.target)
          $0.set("host_network", port.isPublic ? "public" : nil)
        }
      }
    }
    for volume in volumes {
      let mounts = service.mounts.filter { $0.volume === volume }
      guard !mounts.isEmpty else { continue }
      let isReadOnly = mounts.allSatisfy(\.isReadOnly)
      group.block("volume", volume.label) {
        $0.set("type", "host")
        $0.set("source", name(of: volume))
        $0.set("access_mode", isReadOnly ? nil : volume.accessMode)
        $0.set("read_only", if: isReadOnly)
        $0.set("sticky", if: service.count == 1)
      }
    }
    writeServices(of: service, tags: tags, check: check, to: &group)

    var helpers = JobText()
    let earlier = [writeWait(for: service, to: &helpers), writeSeed(for: service, to: &helpers)].compactMap { $0 }
    try group.block("task", service.name) { task in
      try writeTask(service, environment: environment, ports: ports, to: &task)
      guard service.isOneShot else { return }
      task.comment("Runs to its end, once for each new version of this group.")
      task.block("lifecycle") { $0.set("hook", "prestart") }
      for name in earlier {
        task.comment("Starts when the task \"\(name)\" has written this file.")
        task.block("template") {
          $0.set("source", "../alloc/" + name)
          $0.set("destination", "local/after-" + name)
          $0.set("change_mode", "noop")
        }
      }
    }
    group.append(helpers)
    guard service.isOneShot else { return }
    group.comment("Idles after \(service.name) has succeeded. Only then do others find this group's name.")
    group.block("task", "done".unlike([service.name])) {
      Self.writeScript("trap exit TERM; sleep 2000000000 & wait", to: &$0)
    }
  }

  private func writeUpdate(of service: ComposeService, hasCanary: Bool, to group: inout JobText) {
    if service.isOneShot {
      group.comment("If \(service.name) fails, the job's former version returns without further waiting.")
    } else if !hasCanary {
      group.comment("A release stops each instance before its successor starts, as Compose does.")
    }
    group.block("update") {
      $0.set("auto_revert", if: true)
      guard !service.isOneShot else { return $0.set("progress_deadline", "0s") }
      $0.set("canary", hasCanary ? 1 : nil)
      $0.set("auto_promote", if: hasCanary)
    }
  }

  private func writeRestart(of service: ComposeService, to group: inout JobText) throws {
    let policy = service["deploy"]?["restart_policy"]
    guard let given = service["restart"] ?? policy else { return }
    let (mode, limit) = (policy?["condition"]?.text ?? given.text ?? "any").cut(at: ":")
    if mode.isOne(of: "no none false") {
      if !service.isOneShot { note("A task that ends is restarted. One that should end needs a batch job.", at: given) }
      return
    }
    let attempts = try policy?["max_attempts"]?.integer() ?? limit.flatMap { Int($0) }
    let delay = try policy?["delay"]?.seconds() ?? 5
    group.block("restart") {
      $0.set("mode", attempts == nil ? "delay" : "fail")
      $0.set("attempts", attempts ?? 10)
      $0.set("delay", "\(delay)s")
      $0.set("interval", attempts == nil ? "\(12 * delay)s" : "24h")
    }
  }

  // MARK: Services

  private func writeServices(of service: ComposeService, tags: [String], check: JobText, to group: inout JobText) {
    for (index, name) in names(of: service).enumerated() {
      var expression = JobText.quote(name)
      if name.contains("_") {
        group.comment("The name \(name) has an underscore, which is allowed only through a variable.")
        expression = index == 0 ? "\"${NOMAD_GROUP_NAME}\"" : "\"${NOMAD_META_alias\(index)}\""
      }
      group.block("service") { block in
        block.set("name", expression: expression)
        guard index == 0 else { return }
        block.set("port", tags.isEmpty ? nil : "http")
        block.set("tags", list: tags)
        block.block("check") { $0 = check }
      }
    }
    let aliases = names(of: service).enumerated().dropFirst().filter { $0.element.contains("_") }
    group.set("meta", map: aliases.map { ("alias\($0.offset)", $0.element) })
  }

  /// A check sees the task's environment but not its `secret` block, so `environment` gets the secrets that it needs.
  private func check(of service: ComposeService, environment: inout [(name: String, text: String)]) throws -> JobText {
    var check = JobText()
    guard let given = service["healthcheck"], let command = service.check.first, !service.isOneShot else {
      return check
    }
    var words = Array(service.check.dropFirst())
    // The client would replace `${NAME}` itself, and the shell would then interpret the characters of the password.
    for (name, text) in service.map("environment") where command.hasSuffix("sh") && text != text.shellQuoted {
      words = words.map { $0.replacing("${\(name)}", with: "${\(name)-}") }
    }
    let arguments = secrets.hiding(words: words, owner: service.name).map { word in
      secrets.resolving(word) { name, mark in
        if let holder = environment.first(where: { $0.text == mark }) { return "${\(holder.name)}" }
        environment.append(("CHECK_" + name, mark))
        return "${CHECK_\(name)}"
      }
    }
    check.set("type", "script")
    check.set("task", service.name)
    check.set("command", command)
    check.set("args", list: arguments)
    for key in ["interval", "timeout"] { check.set(key, "\(try given[key]?.seconds() ?? 30)s") }
    for value in ["retries", "start_period", "start_interval"].compactMap({ given[$0] }) {
      note("A check counts as failing after two failures, and a new instance has five minutes to pass.", at: value)
    }
    return check
  }

  // MARK: Small tasks

  /// Writes the task that stands for `depends_on`, and returns its name; nil if none is needed.
  private func writeWait(for service: ComposeService, to group: inout JobText) -> String? {
    let names = service.awaited.distinct.map(Self.hostName)
    guard !names.isEmpty else { return nil }
    let name = "wait".unlike([service.name])
    // The second look keeps an instance from counting that is about to be replaced, or has not been checked yet.
    var steps = ["up() { nslookup -type=a $1 | grep -q ^Name; }"]
    let all = names.map { "up " + $0 }.joined(separator: " && ")
    steps.append("until \(all) && sleep 3 && \(all); do echo waiting; sleep 1; done")
    if service.isOneShot { steps.append("date >/alloc/" + name) }
    group.comment("Waits for \(names.joined(separator: ", ")). A name is found while its service is up and healthy.")
    group.block("task", name) { task in
      Self.writeScript(steps.joined(separator: "; "), to: &task)
      task.block("lifecycle") { $0.set("hook", "prestart") }
    }
    return name
  }

  /// Writes the task that fills new volumes, and returns its name; nil if none is needed.
  private func writeSeed(for service: ComposeService, to group: inout JobText) -> String? {
    guard !service.seeds.isEmpty else { return nil }
    let name = "fill-volumes".unlike([service.name])
    var steps = [#"fill() { [ ! -d "$1" ] || [ -n "$(ls -A $2)" ] || cp -a "$1/." $2; }"#]
    steps += service.seeds.map { "fill \($0.path.shellQuoted) /new/\($0.volume.label)" }
    if service.isOneShot { steps.append("date >/alloc/" + name) }
    group.comment("Gives an empty volume the image's files and owner, as Docker does.")
    group.comment("Remove this task after the first start, or if the image has no shell.")
    group.block("task", name) { task in
      task.set("user", "0")
      Self.writeScript(steps.joined(separator: "; "), image: service.image, megabytes: 128, to: &task)
      for (volume, _) in service.seeds {
        task.block("volume_mount") {
          $0.set("volume", volume.label)
          $0.set("destination", "/new/" + volume.label)
        }
      }
      task.block("lifecycle") { $0.set("hook", "prestart") }
    }
    return name
  }

  private static func writeScript(
    _ script: String, image: String = "busybox:1", megabytes: Int = 32, to task: inout JobText
  ) {
    task.set("driver", "docker")
    task.block("config") {
      $0.set("image", image)
      $0.set("entrypoint", list: ["sh", "-ec"])
      $0.set("command", expression: JobText.quoteForDriver(script))
    }
    task.block("resources") { $0.set("memory", megabytes) }
  }
}
