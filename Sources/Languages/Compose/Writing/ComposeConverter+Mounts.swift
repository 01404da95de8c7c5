import Base

/// Data goes into volumes, and small files travel with the job, since a task may run on any node.
extension ComposeConverter {
  private struct MountedFile {
    /// Where `job run` reads it; nil if the text stands in the Compose file.
    var path: String?
    let text: String
    var isExecutable = false
    var isSecret = false
    /// Its name under the file's `secrets` or `configs`.
    var name: String?
  }

  /// The limits for one mount, well below those for a task's templates and for a job.
  private static let filesMax = 100, bytesMax = 1 << 20

  /// Call it in the order in which the services start, because the first user of a volume fills it.
  func readMounts(of service: ComposeService) throws {
    secrets.begin(service.name)
    let entries = service["volumes"]?.elements ?? []
    let targets = entries.map { ($0["target"]?.text ?? $0.text?.fields(":").prefix(2).last ?? "").normalizedPath }
    // Of two mounts at one path, that of the later file counts.
    for (index, entry) in entries.enumerated() where targets.lastIndex(of: targets[index]) == index {
      try read(entry, at: targets[index], for: service)
    }
    for entry in service["tmpfs"]?.elements ?? [] {
      let (target, options) = try entry.string().cut(at: ":")
      if options != nil { note("The options of this tmpfs are left out.", at: entry) }
      service.tmpfs.append((target, nil))
    }
    for kind in ["secrets", "configs"] {
      for entry in service[kind]?.elements ?? [] { try read(entry, of: kind, for: service) }
    }
    if service.isDatabase, !service.isStep, service.mounts.isEmpty {
      note("\(service.name) has no volume, so an update or a stop deletes its data.", at: service.value)
    }
  }

  private func read(_ entry: ComposeValue, at target: String, for service: ComposeService) throws {
    guard target.hasPrefix("/") else { throw entry.expected("SOURCE:TARGET, with an absolute path as the target") }
    let parts = entry.text?.fields(":") ?? []
    let options = parts.dropFirst(2).flatMap { $0.fields(",") }
    let isReadOnly = entry["read_only"]?.isTrue ?? options.contains("ro")
    let type = entry["type"]?.text
    if type == "tmpfs" { return service.tmpfs.append((target, try entry["tmpfs"]?["size"]?.byteCount())) }
    guard let source = entry["source"]?.text ?? (parts.count > 1 ? parts[0] : nil) else {
      return note("A volume without a name is left out. If it holds data, name it.", at: entry)
    }
    if type == "bind" || source.first.map("./~".contains) == true {
      return try bind(host.absolute(source, from: entry.place.base), at: target, isReadOnly, entry, for: service)
    }
    guard let declared = project.root["volumes"]?.peek(source) else {
      throw ComposeError("Declare \(source) under the file's volumes, or write ./\(source).", at: entry.place)
    }
    for key in ["name", "external"] { declared[key]?.dismiss() }
    if declared.peek("driver")?.text == "local" { declared["driver"]?.dismiss() }
    note("This volume is the application's own. What Docker has under its name is not copied.", at: declared)
    let volume = mount(source, named: source, at: target, isReadOnly, for: service)
    if let given = declared.peek("name"), let text = given.text {
      note("The name \(text) is not used. The data is in \(name(of: volume)), which its key decides.", at: given)
    }
    let wantsCopy = entry["volume"]?["nocopy"]?.isTrue != true && !options.contains("nocopy")
    guard wantsCopy, !isReadOnly, service.count > 0 else { return }
    if volume.isSeeded {
      // A volume that this service has already written to would not be filled.
      let seeders = services.filter { $0 !== service && $0.seeds.contains { $0.volume === volume } }
      for seeder in seeders where service.awaited[seeder.name] == nil { service.awaited[seeder.name] = .started }
    } else if lacksShell(service) {
      note("The volume does not get the image's files, because the image seems to have no shell.", at: entry)
    } else {
      volume.isSeeded = true
      // The images of databases start as root, and take their directories over.
      if !service.isDatabase || service["user"] != nil { service.seeds.append((volume, target)) }
    }
  }

  // MARK: Volumes

  private func mount(
    _ source: String, named: String, at target: String, _ isReadOnly: Bool, for service: ComposeService
  )
    -> ComposeVolume
  {
    let label = (named.slug.isEmpty ? "data" : named.slug).unlike(volumes.map(\.label))
    let volume = volumes.first { $0.source == source } ?? ComposeVolume(source: source, label: label)
    if volume.label == label { volumes.append(volume) }
    if !isReadOnly, !service.mounts.contains(where: { $0.volume === volume && !$0.isReadOnly }) {
      volume.writers += service.count
    }
    service.mounts.append((volume, target, isReadOnly))
    return volume
  }

  func name(of volume: ComposeVolume) -> String {
    (host.namespace.isEmpty ? "" : host.namespace + "--") + "\(project.name)-\(volume.label)"
  }

  /// The earlier volume on whose node this one has to be, because a chain of services needs both.
  func companion(of volume: ComposeVolume) -> ComposeVolume? {
    var labels: Set = [volume.label]
    let sets = services.map { $0.mounts.map(\.volume.label) }
    while let more = sets.first(where: { !labels.isDisjoint(with: $0) && !labels.isSuperset(of: $0) }) {
      labels.formUnion(more)
    }
    return volumes.prefix { $0 !== volume }.first { labels.contains($0.label) }
  }

  func specification(of volume: ComposeVolume) -> JobText {
    let users = services.filter { $0.mounts.contains { $0.volume === volume } }
    var body = JobText()
    body.comment("A directory on one node, for \(users.map(\.name).joined(separator: ", ")). It outlives the job.")
    body.set("type", "host")
    body.set("name", name(of: volume))
    body.set("plugin_id", "mkdir")
    body.comment("A container can write to it whichever user its image has.")
    body.block("parameters") { parameters in
      let owner = (users.first?["user"]?.text ?? "").cut(at: ":")
      parameters.set("mode", "0777")
      parameters.set("uid", Int(owner.head))
      parameters.set("gid", Int(owner.tail ?? ""))
    }
    for mode in ["single-node-single-writer", "single-node-multi-writer", "single-node-reader-only"] {
      body.block("capability") {
        $0.set("access_mode", mode)
        $0.set("attachment_mode", "file-system")
      }
    }
    return body
  }

  // MARK: Paths of the host

  private func bind(
    _ path: String, at target: String, _ isReadOnly: Bool, _ entry: ComposeValue, for service: ComposeService
  ) throws {
    let shown = host.relative(path)
    let isOwn = path.isWithin(entry.place.base) || (entry["source"] ?? entry).text?.first == "."
    guard isOwn || !Self.belongsToSystem(path) else {
      return note(
        "\(path) is left out. It needs volumes { enabled = true } on the clients, and volumes in config.",
        at: entry)
    }
    let found = host.entry(path)
    let isData = Self.seemsData(path, at: target) && (!isReadOnly || found == .missing)
    let isFolder = if case .folder = found { true } else { false }
    let context = context(of: service)
    if context?.isWithin(path) == true {
      return note("The mount of the source code is left out, so the image has to contain it.", at: entry)
    }
    if !volumes.contains(where: { $0.source == path }) {
      if !isFolder || (isOwn && !isData), let files = files(at: path), !files.isEmpty {
        if found != .missing { try (entry["source"] ?? entry).requireLocalChoice(of: "a file") }
        if !isReadOnly { note("This is sent with the job, so what the container changes in it is lost.", at: entry) }
        return send(files, from: path, to: target, isReadOnly, for: service)
      }
      let hasExtension = path.lastComponent.dropLast(2).contains(".") && target.lastComponent.contains(".")
      if case .file = found {
        return note("\(shown) is left out: it is no text of at most 1 MiB. Put it in the image or a volume.", at: entry)
      } else if found == .missing, hasExtension, !isData {
        return note("\(shown) is left out, because it does not exist.", at: entry)
      } else if isFolder, !isData, context.map(path.isWithin) == true, files(at: path) == nil {
        return note("\(shown) is left out as a part of the source code, so the image has to contain it.", at: entry)
      }
    }
    let volume = mount(path, named: isOwn ? shown : path.lastComponent, at: target, isReadOnly, for: service)
    note("\(shown) is the volume \(name(of: volume)), which starts without this machine's files.", at: entry)
  }

  private static func belongsToSystem(_ path: String) -> Bool {
    path.isOne(of: "/ /etc /etc/localtime /etc/timezone /etc/passwd /etc/group /etc/hosts /etc/machine-id /var/log")
      || "/run /var/run /proc /sys /dev /lib /usr/bin /usr/src /var/lib/docker /etc/ssl/certs".fields(" ")
        .contains(where: path.isWithin)
  }

  private static func seemsData(_ path: String, at target: String) -> Bool {
    let names = "data pgdata storage uploads media files content log logs backup backups cache state letsencrypt"
    guard !target.contains("initdb"), !target.hasSuffix("/dashboards") else { return false }
    return ["/var/lib", "/data", "/config", "/bitnami"].contains(where: target.isWithin)
      || (path.lastComponent.nameParts + target.lastComponent.nameParts).contains { $0.isOne(of: names) }
  }

  /// The files at or below a path; nil if they are too many, too large, or not all text.
  private func files(at root: String) -> [MountedFile]? {
    // Of the mounted files, only secrets are remembered.
    if let text = host.substitute(for: root) { return [MountedFile(path: root, text: text, isSecret: true)] }
    var files: [MountedFile] = []
    var paths = [root][...]
    var total = 0
    while let path = paths.popFirst() {
      switch host.entry(path) {
      case .missing, .other: return nil
      case .folder(let names):
        paths += names.sorted().filter { !$0.isOne(of: Self.ignoredFiles) }.map { path + "/" + $0 }
        guard paths.endIndex <= Self.filesMax + 1 else { return nil }
      case .file(let bytes, let isExecutable):
        total += bytes
        guard total <= Self.bytesMax, let text = host.text(path) else { return nil }
        let isSecret = path.hasSuffix(".env") || secrets.occurs(in: text)
        files.append(MountedFile(path: path, text: text, isExecutable: isExecutable, isSecret: isSecret))
      }
    }
    return files
  }

  private static let ignoredFiles = ".git .gitkeep .gitignore .keep .DS_Store"

  // MARK: Files

  /// `kind` is `secrets` or `configs`.
  private func read(_ entry: ComposeValue, of kind: String, for service: ComposeService) throws {
    let name = try (entry["source"] ?? entry).string()
    guard let declared = project.root[kind]?.peek(name) else {
      throw ComposeError("Declare \(name) under the file's \(kind).", at: entry.place)
    }
    let path = try declared["file"].map { host.absolute(try $0.string(), from: $0.place.base) }
    if let path, host.entry(path) != .missing { try declared["file"]?.requireLocalChoice(of: "a file") }
    try declared["environment"]?.requireLocalChoice(of: "a variable")
    try (entry["source"] ?? entry).requireLocalChoice(of: "one of the \(kind)")
    let text = declared["content"]?.text ?? declared["environment"]?.text.flatMap { project.variables.values[$0] }
    guard var files = path.flatMap(files(at:)) ?? text.map({ [MountedFile(text: $0)] }) else {
      let source = path.map { "\(host.relative($0)) is missing, or is no small text file" } ?? "it has no value here"
      throw ComposeError("\(service.name) needs \(name), but \(source). Give it a file.", at: declared.place)
    }
    let isSecret = kind == "secrets" || holdsSecret(declared)
    for index in files.indices where isSecret || secrets.occurs(in: files[index].text) {
      files[index].isSecret = true
    }
    if files.count == 1 { files[0].name = name }
    let target = host.absolute(entry["target"]?.text ?? name, from: kind == "secrets" ? "/run/secrets" : "/")
    send(files, from: path ?? "", to: target, true, for: service)
  }

  private func send(
    _ files: [MountedFile], from root: String, to target: String, _ isReadOnly: Bool, for service: ComposeService
  ) {
    service.mountedTexts += files.map(\.text)
    // Nothing in secrets/ can be executed.
    let folder = files.contains(where: \.isSecret) && !files.contains(where: \.isExecutable) ? "secrets/" : "local/"
    let place = (folder + target.lastComponent).unlike(service.binds.map { $0.cut(at: ":").head })
    service.binds.append("\(place):\(target)\(isReadOnly ? ":ro" : "")")
    let areAlike = files.allSatisfy { file in
      !file.isSecret && !file.text.isEmpty && file.isExecutable == files[0].isExecutable
        && file.path?.lastComponent.first != "." && !file.text.contains("[[nomad")
    }
    if areAlike, case .folder(let names) = host.entry(root), !names.contains(".git") {
      // One block for the whole folder also takes the files that are added later, such as migrations.
      let source = host.relative(root)
      let each = { (folder: String) in JobText.quote(folder).dropLast() + "/${template.value}\"" }
      return service.templates.block("dynamic", "template") { dynamic in
        let all = "fileset(\(JobText.quote(source)), \"**\")"
        dynamic.set("for_each", expression: "[for name in \(all) : name if substr(basename(name), 0, 1) != \".\"]")
        dynamic.block("content") {
          $0.set("destination", expression: String(each(place)))
          $0.set("perms", files.first?.isExecutable == true ? "755" : nil)
          $0.set("left_delimiter", "[[nomad")
          $0.set("data", expression: "file(\(each(source)))")
        }
      }
    }
    for file in files {
      let destination = place + (file.path ?? "").dropFirst(root.count)
      service.templates.block("template") { template in
        template.set("destination", destination)
        template.set("perms", file.isExecutable ? "755" : nil)
        writeContent(of: file, named: file.name ?? destination.lastComponent, to: &template)
      }
    }
  }

  private func writeContent(of file: MountedFile, named name: String, to template: inout JobText) {
    if file.text.isEmpty { return template.set("data", "{{/* empty */}}") }
    if file.isSecret {
      let index = secrets.store(file.text, as: name)
      return template.set("data", "{{ with nomadVar `\(variablePath)` }}{{ .\(secrets.items[index].name) }}{{ end }}")
    }
    if file.text.contains("{{") {
      var delimiter = "[[nomad"
      while file.text.contains(delimiter) { delimiter = "[" + delimiter }
      template.set("left_delimiter", delimiter)
    }
    if let path = file.path {
      template.set("data", expression: "file(\(JobText.quote(host.relative(path))))")
    } else if file.text.last == "\n", !file.text.contains("EOT") {
      template.set("data", expression: "<<EOT\n\(JobText.escapingTemplates(file.text))EOT")
    } else {
      template.set("data", file.text)
    }
  }
}
