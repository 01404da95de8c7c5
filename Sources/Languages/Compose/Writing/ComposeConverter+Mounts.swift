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
    /// The running version's template, if this machine lacks the file or has the same.
    var kept: ComposeMount.File?
  }

  /// A running file of the mount that has the `path` on this machine.
  private func kept(_ file: ComposeMount.File, in path: String) -> MountedFile {
    MountedFile(
      path: path + file.suffix, text: file.text, isExecutable: file.isExecutable, isSecret: file.secret != nil,
      name: file.secret, kept: file)
  }

  /// What becomes of a path of the host.
  private enum Fate {
    case volume
    case files([MountedFile])
    case leftOut(note: String)
  }

  /// The limits for one mount, well below those for a task's templates and for a job.
  private static let filesMax = 100, bytesMax = 1 << 20

  /// Call it in the order in which the services start, because the first user of a volume fills it.
  func readMounts(of service: ComposeService) throws {
    secrets.begin(service.name)
    for (entry, target) in volumeEntries(of: service) { try read(entry, at: target, for: service) }
    for entry in service["tmpfs"]?.elements ?? [] {
      let (target, options) = try entry.string().cut(at: ":")
      if options != nil { note("The options of this tmpfs are left out.", at: entry) }
      service.tmpfs.append((target, nil))
    }
    for kind in ["secrets", "configs"] {
      for entry in service[kind]?.elements ?? [] { try read(entry, of: kind, for: service) }
    }
    mountNestedVolumes(of: service)
    if service.isDatabase, !service.isStep, service.mounts.isEmpty {
      note("\(service.name) has no volume, so an update or a stop deletes its data.", at: service.value)
    }
  }

  /// Of two mounts at one path, that of the later file counts.
  func volumeEntries(of service: ComposeService) -> [(value: ComposeValue, target: String)] {
    let entries = service["volumes"]?.elements ?? []
    let targets = entries.map { ($0["target"]?.text ?? $0.text?.fields(":").prefix(2).last ?? "").normalizedPath }
    return entries.indices.filter { targets.lastIndex(of: targets[$0]) == $0 }.map { (entries[$0], targets[$0]) }
  }

  private static func options(of entry: ComposeValue) -> [String] {
    (entry.text?.fields(":") ?? []).dropFirst(2).flatMap { $0.fields(",") }
  }

  /// Nil for a tmpfs, and for a volume without a name.
  func mountEntry(_ entry: ComposeValue, at target: String, for service: ComposeService) -> ComposeMountEntry? {
    let parts = entry.text?.fields(":") ?? []
    let isReadOnly = entry["read_only"]?.isTrue ?? Self.options(of: entry).contains("ro")
    let type = entry["type"]?.text
    guard type != "tmpfs", let given = entry["source"]?.text ?? (parts.count > 1 ? parts[0] : nil) else { return nil }
    let isPath = type == "bind" || given.first.map("./~".contains) == true
    let path = isPath ? host.absolute(given, from: entry.place.base) : nil
    return ComposeMountEntry(
      service: service, value: entry, target: target, source: path.map { source($0, written: given, entry) } ?? given,
      path: path, isReadOnly: isReadOnly)
  }

  /// See `ComposeMount.source`.
  private func source(_ path: String, written: String, _ entry: ComposeValue) -> String {
    if path.isWithin(entry.place.base) || written.first == "." { return "./" + host.relative(path) }
    return written.first == "~" ? written.normalizedPath : path
  }

  private func read(_ entry: ComposeValue, at target: String, for service: ComposeService) throws {
    guard target.hasPrefix("/") else { throw entry.expected("SOURCE:TARGET, with an absolute path as the target") }
    if entry["type"]?.text == "tmpfs" {
      return service.tmpfs.append((target, try entry["tmpfs"]?["size"]?.byteCount()))
    }
    guard let parsed = mountEntry(entry, at: target, for: service) else {
      return note("A volume without a name is left out. If it holds data, name it.", at: entry)
    }
    if let path = parsed.path { return try bind(path, parsed) }
    let (source, isReadOnly) = (parsed.source, parsed.isReadOnly)
    guard let declared = project.root["volumes"]?.peek(source) else {
      throw ComposeError("Declare \(source) under the file's volumes, or write ./\(source).", at: entry.place)
    }
    for key in ["name", "external"] { declared[key]?.dismiss() }
    if declared.peek("driver")?.text == "local" { declared["driver"]?.dismiss() }
    note("This volume is the application's own. What Docker has under its name is not copied.", at: declared)
    let volume = mount(source, at: target, isReadOnly, for: service)
    if let given = declared.peek("name"), let text = given.text {
      note("The name \(text) is not used. The data is in \(name(of: volume)), which its key decides.", at: given)
    }
    let wantsCopy = entry["volume"]?["nocopy"]?.isTrue != true && !Self.options(of: entry).contains("nocopy")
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

  @discardableResult
  func mount(_ source: String, at target: String, _ isReadOnly: Bool, for service: ComposeService) -> ComposeVolume {
    let known = volumes.first { $0.source == source }
    let volume = known ?? ComposeVolume(source: source, label: labels[source, default: source.slug])
    if known == nil { volumes.append(volume) }
    list(source, at: target, isReadOnly, label: volume.label, for: service)
    if !isReadOnly, !service.mounts.contains(where: { $0.volume === volume && !$0.isReadOnly }) {
      volume.writers += service.count
    }
    service.mounts.append((volume, target, isReadOnly))
    return volume
  }

  private func list(
    _ source: String, at target: String, _ isReadOnly: Bool, label: String?, for service: ComposeService
  ) {
    var mount = ComposeMount(service: service.name, target: target)
    (mount.source, mount.isReadOnly, mount.label) = (source, isReadOnly, label)
    mounts.append(mount)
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
    body.comment("A directory on one host, for \(users.map(\.name).joined(separator: ", ")). It outlives the job.")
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

  private func bind(_ path: String, _ entry: ComposeMountEntry) throws {
    let (service, value, shown) = (entry.service, entry.value, host.relative(path))
    var fate = fate(of: path, entry, isNested: false)
    if labels[entry.source] != nil {
      // A version may have the same source as files in one service, and as a volume in another.
      let wasSent = host.running?.mounts.contains {
        $0.service == service.name && $0.target == entry.target && $0.label == nil
      }
      let wasVolume = host.running?.mounts.contains { $0.service == service.name && $0.label == labels[entry.source] }
      if wasVolume == true, case .files = fate {
        note("\(shown) stays a volume. To send this machine's files, first deploy once without the mount.", at: value)
      }
      if wasVolume == true || (wasSent != true && !isSourceCode(path, of: service)) { fate = .volume }
    }
    switch fate {
    case .leftOut(let text): note(text, at: value)
    case .files(let files):
      let isLacking = keptFiles(for: path, entry.source, at: entry.target, of: service) != nil
      let lacking = isLacking ? [path] : files.filter { $0.kept != nil }.compactMap(\.path).filter(isMissing)
      for path in lacking {
        note("\(host.relative(path)) is not here, so that of the running version is used.", at: value)
      }
      if !isLacking, !isMissing(path) { try (value["source"] ?? value).requireLocalChoice(of: "a file") }
      if !entry.isReadOnly {
        note("This is sent with the job, so what the container changes in it is lost.", at: value)
      }
      list(entry.source, at: entry.target, entry.isReadOnly, label: nil, for: service)
      send(files, from: path, to: entry.target, entry.isReadOnly, for: service)
    case .volume:
      let volume = mount(entry.source, at: entry.target, entry.isReadOnly, for: service)
      note("\(shown) is the volume \(name(of: volume)), which starts without this machine's files.", at: value)
    }
  }

  /// `isNested` says that a folder above or below the entry's is a volume.
  func wantsVolume(_ entry: ComposeMountEntry, isNested: Bool) -> Bool {
    guard let path = entry.path else { return true }
    return if case .volume = fate(of: path, entry, isNested: isNested) { true } else { false }
  }

  private func isSourceCode(_ path: String, of service: ComposeService) -> Bool {
    context(of: service)?.isWithin(path) == true
  }

  /// The guess for a path that is no volume yet.
  private func fate(of path: String, _ entry: ComposeMountEntry, isNested: Bool) -> Fate {
    let (shown, target) = (host.relative(path), entry.target)
    guard entry.isOwn || !Self.belongsToSystem(path) else {
      return .leftOut(
        note: "\(path) is left out. It needs volumes { enabled = true } on the hosts, and volumes in config.")
    }
    if isSourceCode(path, of: entry.service) {
      return .leftOut(note: "The mount of the source code is left out, so the image has to contain it.")
    }
    if let kept = keptFiles(for: path, entry.source, at: target, of: entry.service) { return .files(kept) }
    let found = host.entry(path)
    let isData = Self.seemsData(path, at: target) && (!entry.isReadOnly || found == .missing || isNested)
    let isFolder = if case .folder = found { true } else { false }
    if !isFolder || (entry.isOwn && !isData), let files = files(at: path), !files.isEmpty {
      return .files(addingForeignFiles(to: files, at: path, entry.source))
    }
    let hasExtension = path.lastComponent.dropLast(2).contains(".") && target.lastComponent.contains(".")
    if case .file = found {
      return .leftOut(note: "\(shown) is left out: it is no text of at most 1 MiB. Put it in the image or a volume.")
    } else if found == .missing, hasExtension, !isData {
      return .leftOut(note: "\(shown) is left out, because it does not exist.")
    } else if isFolder, !isData, context(of: entry.service).map(path.isWithin) == true, files(at: path) == nil {
      return .leftOut(note: "\(shown) is left out as a part of the source code, so the image has to contain it.")
    }
    return .volume
  }

  /// The running version's files from a source of which this machine has none. Docker leaves an empty folder there.
  private func keptFiles(for path: String, _ source: String, at target: String, of service: ComposeService)
    -> [MountedFile]?
  {
    let sent = (host.running?.mounts ?? []).filter { !$0.files.isEmpty }
    let here = sent.first { $0.service == service.name && $0.target == target && ["", source].contains($0.source) }
    guard let mount = here ?? sent.first(where: { $0.source == source }), host.substitute(for: path) == nil,
      host.entry(path) == .missing || files(at: path)?.isEmpty == true
    else { return nil }
    return mount.files.map { kept($0, in: path) }
  }

  /// Adds the `ComposeRunning.foreignFiles` that a folder lacks here. The files that have not changed keep their order
  /// and form, so that the job does.
  private func addingForeignFiles(to files: [MountedFile], at path: String, _ source: String) -> [MountedFile] {
    guard let running = host.running,
      let mount = running.mounts.first(where: { $0.source == source && $0.label == nil })
    else { return files }
    let lacking = mount.files.filter {
      running.foreignFiles.contains(source + $0.suffix) && isMissing(path + $0.suffix)
    }
    guard !lacking.isEmpty else { return files }
    let known = mount.files.compactMap { old -> MountedFile? in
      let own = files.first { $0.path == path + old.suffix }
      let isSame = own?.text == old.text && own?.isExecutable == old.isExecutable
      return isSame || lacking.contains(old) ? kept(old, in: path) : own
    }
    return known + files.filter { own in !known.contains { $0.path == own.path } }
  }

  private func isMissing(_ path: String) -> Bool { host.entry(path) == .missing }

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
    let target = host.absolute(entry["target"]?.text ?? name, from: kind == "secrets" ? "/run/secrets" : "/")
    let key = path.map { source($0, written: declared["file"]?.text ?? "", declared) } ?? kind + ":" + name
    list(key, at: target, true, label: nil, for: service)
    if let path, let kept = keptFiles(for: path, key, at: target, of: service) {
      note("\(host.relative(path)) is not here, so that of the running version is used.", at: declared)
      return send(kept, from: path, to: target, true, for: service)
    }
    guard var files = path.flatMap(files(at:)) ?? text.map({ [MountedFile(text: $0)] }) else {
      let source = path.map { "\(host.relative($0)) is missing, or is no small text file" } ?? "it has no value here"
      throw ComposeError("\(service.name) needs \(name), but \(source). Give it a file.", at: declared.place)
    }
    let isSecret = kind == "secrets" || holdsSecret(declared)
    for index in files.indices where isSecret || secrets.occurs(in: files[index].text) {
      files[index].isSecret = true
    }
    if files.count == 1 { files[0].name = name }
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
      file.kept == nil && !file.isSecret && !file.text.isEmpty && file.isExecutable == files[0].isExecutable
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
      let item = item(of: secrets.items[index].name)
      return template.set("data", ComposeConversion.template(reading: item, at: variablePath))
    }
    if let kept = file.kept {
      template.set("left_delimiter", kept.delimiter)
      return template.set("data", kept.text)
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
