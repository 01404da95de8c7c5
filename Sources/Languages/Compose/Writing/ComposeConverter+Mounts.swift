import Base
import Workload

/// What becomes of each mount. Data goes into volumes, and this machine's files are sent.
extension ComposeConverter {
  /// A running file of the mount that has the `path` on this machine.
  private func kept(_ file: ComposeMount.File, in path: String) -> MountedFile {
    MountedFile(
      path: path + file.suffix, text: file.text, isExecutable: file.isExecutable, isSecret: file.secret != nil,
      name: file.secret, kept: file)
  }

  /// What becomes of a path of the host.
  private enum Fate {
    case volume
    /// They become templates.
    case files([MountedFile])
    case bundle
    case zoneOfHost
    /// The image has the files.
    case inImage
    /// The image of another service has them.
    case inOtherImage
    case refused(String)
  }

  /// Call it in the order in which the services start, because the first user of a volume fills it.
  func readMounts(of service: ComposeService) throws {
    secrets.begin(service.name)
    for (entry, target) in volumeEntries(of: service) { try read(entry, at: target, for: service) }
    for entry in service["tmpfs"]?.elements ?? [] { try readTmpfs(entry, for: service) }
    for kind in ["secrets", "configs"] {
      for entry in service[kind]?.elements ?? [] { try read(entry, of: kind, for: service) }
    }
    try mountSharedParts(of: service)
    mountNestedVolumes(of: service)
    keepFurtherFolders(of: service)
    // Only a deploy learns the volumes of an image.
    if host.running == nil, service.runsDatabase, service.mounts.isEmpty, service.kept.isEmpty {
      note(
        "\(service.name) has no volume. 'nomad deploy' gives it one; a job file needs one of its own.",
        at: service.value)
    }
  }

  private func readTmpfs(_ entry: ComposeValue, for service: ComposeService) throws {
    let (target, options) = try entry.string().cut(at: ":")
    var bytes: Int?
    for (name, value) in (options ?? "").fields(",").map({ $0.cut(at: "=") }) {
      switch name {
      case "rw", "noexec", "nosuid", "nodev": break
      case "size": bytes = try ComposeValue(.text(value ?? ""), at: entry.place).byteCount()
      case "mode", "uid", "gid": note("Every user of the container may write to this tmpfs.", at: entry)
      default: throw ComposeError("A tmpfs cannot have \(name). Remove it, or use a volume.", at: entry.place)
      }
    }
    service.tmpfs.append((target, bytes))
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
  func source(_ path: String, written: String, _ entry: ComposeValue) -> String {
    if path.isWithin(entry.place.base) || written.first == "." { return "./" + host.relative(path) }
    return written.first == "~" ? written.normalizedPath : path
  }

  private func read(_ entry: ComposeValue, at target: String, for service: ComposeService) throws {
    guard target.hasPrefix("/") else { throw entry.expected("SOURCE:TARGET, with an absolute path as the target") }
    if entry["type"]?.text == "tmpfs" {
      return service.tmpfs.append((target, try entry["tmpfs"]?["size"]?.byteCount()))
    }
    guard let parsed = mountEntry(entry, at: target, for: service) else { return keepFolder(target, of: service) }
    if let path = parsed.path { return try bind(path, parsed) }
    let (source, isReadOnly) = (parsed.source, parsed.isReadOnly)
    guard let declared = project.root["volumes"]?.peek(source) else {
      throw ComposeError("Declare \(source) under the file's volumes, or write ./\(source).", at: entry.place)
    }
    declared["name"]?.dismiss()
    if declared.peek("driver")?.text == "local" { declared["driver"]?.dismiss() }
    let volume = mount(source, at: target, isReadOnly, for: service)
    let wantsCopy = entry["volume"]?["nocopy"]?.isTrue != true && !Self.options(of: entry).contains("nocopy")
    guard wantsCopy, !isReadOnly, service.writerCount > 0 else { return }
    if volume.isSeeded {
      // A volume that this service has already written to would not be filled.
      let seeders = services.filter { $0 !== service && $0.count > 0 && $0.seeds.contains { $0.volume === volume } }
      for seeder in seeders where service.count > 0 && service.awaited[seeder.name] == nil {
        service.awaited[seeder.name] = .started
      }
    } else if images.lacksShell(service) {
      note("The volume does not get the image's files, because the image seems to have no shell.", at: entry)
    } else {
      // Nobody can wait for a scheduled run.
      volume.isSeeded = service.count > 0
      // The images of databases start as root, and take their directories over.
      if !service.isDatabase || service["user"] != nil { service.seeds.append((volume, target)) }
    }
  }

  // MARK: Volumes

  @discardableResult
  func mount(_ source: String, at target: String, _ isReadOnly: Bool, for service: ComposeService) -> ComposeVolume {
    let volume: ComposeVolume = volume(of: source, labelled: labels[source, default: source.slug], for: service)
    list(source, at: target, isReadOnly, label: volume.label, for: service)
    if !isReadOnly, !service.mounts.contains(where: { $0.volume === volume && !$0.isReadOnly }) {
      volume.writers += service.writerCount
    }
    service.mounts.append((volume, target, isReadOnly))
    return volume
  }

  /// The volume of a source, with the service among its users.
  func volume(of source: String, labelled label: String, for service: ComposeService) -> ComposeVolume {
    let volume = volumesBySource[source] ?? ComposeVolume(source: source, label: label, position: volumes.count)
    if volumesBySource.updateValue(volume, forKey: source) == nil { volumes.append(volume) }
    if volume.users.last?.name != service.name {
      volume.users.append((service.name, service.position, service["user"]?.text))
    }
    return volume
  }

  func list(_ source: String, at target: String, _ isReadOnly: Bool, label: String?, for service: ComposeService) {
    var mount = ComposeMount(service: service.name, target: target)
    (mount.source, mount.isReadOnly, mount.label) = (source, isReadOnly, label)
    mounts.append(mount)
  }

  var volumePrefix: String { (host.namespace.isEmpty ? "" : host.namespace + "--") + project.name + "-" }

  func name(of volume: ComposeVolume) -> String { volumePrefix + volume.label }

  // MARK: Paths of the host

  private func bind(_ path: String, _ entry: ComposeMountEntry) throws {
    let (service, value, shown) = (entry.service, entry.value, host.relative(path))
    var fate = fate(of: path, entry)
    if labels[entry.source] != nil {
      // A version may have the same source as files in one service, and as a volume in another.
      let wasSent = host.running?.mounts.contains {
        $0.service == service.name && $0.target == entry.target && $0.label == nil
      }
      let wasVolume = host.running?.mounts.contains { $0.service == service.name && $0.label == labels[entry.source] }
      if wasVolume == true || (wasSent != true && !isSourceCode(path, of: service)) { fate = .volume }
    }
    switch fate {
    case .inImage where !writtenSources.contains(entry.source):
      note("The mount of the source code is left out, so the image has to contain it.", at: value)
    case .inImage:
      service.sourceMounts.append((entry.source, entry.target, entry.isReadOnly, isInImage: true))
      note(
        "The sources come from the build, so the image has to contain them. What is written there is kept in a volume, "
          + "so the service stays on one host. To free it, remove the mount, or add :ro in every service.", at: value)
    case .inOtherImage:
      service.sourceMounts.append((entry.source, entry.target, entry.isReadOnly, isInImage: false))
      note("\(service.name) shares these sources with the service that is built from them, on one host.", at: value)
    case .zoneOfHost:
      service.binds.append("\(path):\(path):ro")
      service.hasHostZone = true
    case .refused(let text): throw ComposeError(text, at: value.place)
    case .bundle:
      try sendBundle(path, as: entry.source, to: entry.target, entry.isReadOnly, at: value, for: service)
      noteWriting(to: shown, entry)
      // `nomad env` changes a file of variables without a checkout, so that cannot be a part of a bundle.
      for file in project.files.filter({ !$0.isYAML }).map({ host.absolute($0, from: host.directory) }).distinct
      where file.hasPrefix(path + "/") && files(at: file) != nil {
        try bind(part: file, source: "./" + host.relative(file), of: entry, isReadOnly: entry.isReadOnly)
      }
    case .files(let files):
      let isLacking = keptFiles(for: path, entry.source, at: entry.target, of: service) != nil
      if isLacking { note("\(shown) is not here, so that of the running version is used.", at: value) }
      if !isLacking, !isMissing(path) { try (value["source"] ?? value).requireLocalChoice(of: "a file") }
      service.sentMounts.append((entry.source, entry.target, entry.isReadOnly, nil))
      noteWriting(to: shown, entry)
      if host.sender == nil, !files.allSatisfy(\.isSecret) {
        note("A job file has \(shown) in templates, which every reader of the job can see.", at: value)
      }
      list(entry.source, at: entry.target, entry.isReadOnly, label: nil, for: service)
      send(files, from: path, to: entry.target, entry.isReadOnly, for: service)
    case .volume:
      let volume = mount(entry.source, at: entry.target, entry.isReadOnly, for: service)
      note("\(shown) is the volume \(name(of: volume)), which starts without this machine's files.", at: value)
    }
  }

  private func noteWriting(to shown: String, _ entry: ComposeMountEntry) {
    guard !entry.isReadOnly else { return }
    note(
      "\(entry.service.name) may write to \(shown), so that is kept in a volume, and all replicas run on its host. "
        + "If it only reads, add :ro.", at: entry.value)
  }

  /// Mounts a path inside the source of `outer` at its place, unless the service has another mount there.
  private func bind(part path: String, source: String, of outer: ComposeMountEntry, isReadOnly: Bool) throws {
    let target = outer.target + path.dropFirst(outer.path?.count ?? 0)
    guard
      !volumeEntries(of: outer.service).contains(where: {
        target.isWithin($0.target) && $0.target.count > outer.target.count
      }),
      !outer.service.targets.contains(target)
    else { return }
    try bind(
      path,
      ComposeMountEntry(
        service: outer.service, value: outer.value, target: target, source: source, path: path, isReadOnly: isReadOnly))
  }

  /// Under Compose, a service that mounts a folder and one that mounts a part of it share that part's files.
  private func mountSharedParts(of service: ComposeService) throws {
    let running = host.running?.mounts ?? []
    let sent = service.sentMounts.filter { $0.bundled != nil }.map(\.target) + service.sourceMounts.map(\.target)
    for outer in mountEntries where outer.service === service && sent.contains(outer.target) {
      let parts = mountEntries.filter { $0.path?.hasPrefix((outer.path ?? "") + "/") == true }
      for part in parts.sorted(by: { $0.source < $1.source }) {
        guard let path = part.path, !isFile(part),
          !outer.isReadOnly || parts.contains(where: { $0.source == part.source && !$0.isReadOnly }),
          !mountEntries.contains(where: { $0.source == part.source && StoreNames.isStore(image: $0.service.image) })
        else { continue }
        // Two that have run apart may each have files by now.
        let target = outer.target + path.dropFirst(outer.path?.count ?? 0)
        let isApart =
          running.contains { $0.source == part.source } && host.running?.services.contains(service.name) == true
          && !running.contains { $0.service == service.name && $0.target == target }
        if !isApart { try bind(part: path, source: part.source, of: outer, isReadOnly: outer.isReadOnly) }
      }
    }
  }

  private func isFile(_ entry: ComposeMountEntry) -> Bool {
    if case .folder = host.entry(entry.path ?? "") { return false }
    return labels[entry.source] == nil
  }

  func wantsVolume(_ entry: ComposeMountEntry) -> Bool {
    guard let path = entry.path else { return true }
    return if case .volume = fate(of: path, entry) { true } else { false }
  }

  /// Whether the entry's service may write to a source that its image has.
  func writesToSources(_ entry: ComposeMountEntry) -> Bool {
    guard let path: String = entry.path, entry.service["build"] != nil, !entry.isReadOnly,
      labels[entry.source] == nil || isSourceCode(path, of: entry.service)
    else { return false }
    return if case .inImage = ownFate(of: path, entry) { true } else { false }
  }

  private func isSourceCode(_ path: String, of service: ComposeService) -> Bool {
    images.context(of: service)?.isWithin(path) == true
  }

  /// For a path that is no volume yet.
  private func fate(of path: String, _ entry: ComposeMountEntry) -> Fate {
    let own: Fate = ownFate(of: path, entry)
    if case .inImage = own { return own }
    return writtenSources.contains(entry.source) ? .inOtherImage : own
  }

  /// The same, if no other service had the mount.
  private func ownFate(of path: String, _ entry: ComposeMountEntry) -> Fate {
    let (shown, target, service) = (host.relative(path), entry.target, entry.service)
    guard entry.isOwn || !HostPaths.belongsToSystem(path) else {
      if ReleaseRules.zoneFiles.contains(path), path == target { return .zoneOfHost }
      return .refused(
        "\(path) belongs to the host. Remove the mount, or take over the job and set volumes { enabled = true } on the "
          + "hosts.")
    }
    // Files for development mount the sources over their copy in the image, which some images therefore lack.
    let isInContext = images.context(of: service).map(path.isWithin) == true
    let wasInImage = isInContext && host.running?.sources.values.contains("sources:" + entry.source) == true
    if isSourceCode(path, of: service) || wasInImage, images.mayCopy(path, for: service) { return .inImage }
    if let kept = keptFiles(for: path, entry.source, at: target, of: service) { return .files(kept) }
    if let files = files(at: path), isSecretFile(files, at: path) { return .files(files) }
    if runsBundle(of: entry.source) { return .bundle }
    let isWritable = mountEntries.contains { $0.source == entry.source && !$0.isReadOnly }
    switch host.entry(path) {
    case .missing where path.lastComponent.dropLast(2).contains(".") && target.lastComponent.contains("."):
      return .refused("\(shown) does not exist. Create it, or remove the mount.")
    case .missing, .other: return .volume
    case .folder:
      let bundle = ComposeBundle(source: entry.source, path: path, isWritable: isWritable)
      guard host.sender?.hasFiles(in: bundle) ?? (entry.isOwn && files(at: path)?.isEmpty != true) else {
        return .volume
      }
    case .file: break
    }
    guard host.sender == nil else { return .bundle }
    if let files = files(at: path), !files.contains(where: { $0.isSecret && !secretFiles.contains($0.path ?? "") }) {
      return .files(files)
    }
    if isInContext, images.mayCopy(path, for: service) { return .inImage }
    return .refused(
      "A job file can carry only up to 100 texts and 1 MiB for a mount, and no key in a folder. COPY \(shown) into the "
        + "image, or deploy the Compose file itself.")
  }

  /// The running version's files from a source of which this machine has none. Docker leaves an empty folder there.
  func keptFiles(for path: String, _ source: String, at target: String, of service: ComposeService)
    -> [MountedFile]?
  {
    let sent = (host.running?.mounts ?? []).filter { !$0.files.isEmpty }
    let here = sent.first { $0.service == service.name && $0.target == target && ["", source].contains($0.source) }
    guard let mount = here ?? sent.first(where: { $0.source == source }), host.substitute(for: path) == nil,
      host.entry(path) == .missing || files(at: path)?.isEmpty == true
    else { return nil }
    return mount.files.map { kept($0, in: path) }
  }

  func isMissing(_ path: String) -> Bool { host.entry(path) == .missing }
}
