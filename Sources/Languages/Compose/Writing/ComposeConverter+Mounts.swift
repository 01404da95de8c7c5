import Base
import Workload

/// What becomes of each mount. Data goes into volumes, and small files travel with the job.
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
    case files([MountedFile])
    case zoneOfHost
    /// The image has the files. The note is for a mount that is left out.
    case inImage(note: String)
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
    guard let parsed = mountEntry(entry, at: target, for: service) else {
      return KeptPath.isThrowAway(target) ? service.scratchFolders.append(target) : keepFolder(target, of: service)
    }
    if let path = parsed.path { return try bind(path, parsed) }
    let (source, isReadOnly) = (parsed.source, parsed.isReadOnly)
    guard let declared = project.root["volumes"]?.peek(source) else {
      throw ComposeError("Declare \(source) under the file's volumes, or write ./\(source).", at: entry.place)
    }
    declared["name"]?.dismiss()
    if declared.peek("driver")?.text == "local" { declared["driver"]?.dismiss() }
    let volume = mount(source, at: target, isReadOnly, for: service)
    let wantsCopy = entry["volume"]?["nocopy"]?.isTrue != true && !Self.options(of: entry).contains("nocopy")
    guard wantsCopy, !isReadOnly, service.count > 0 else { return }
    if volume.isSeeded {
      // A volume that this service has already written to would not be filled.
      let seeders = services.filter { $0 !== service && $0.seeds.contains { $0.volume === volume } }
      for seeder in seeders where service.awaited[seeder.name] == nil { service.awaited[seeder.name] = .started }
    } else if images.lacksShell(service) {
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
    case .inImage(let text) where !writtenSources.contains(entry.source) || KeptPath.isThrowAway(entry.target):
      note(text, at: value)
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
    case .files(let files):
      let isLacking = keptFiles(for: path, entry.source, at: entry.target, of: service) != nil
      let lacking = isLacking ? [path] : files.filter { $0.kept != nil }.compactMap(\.path).filter(isMissing)
      for path in lacking {
        note("\(host.relative(path)) is not here, so that of the running version is used.", at: value)
      }
      if !isLacking, !isMissing(path) { try (value["source"] ?? value).requireLocalChoice(of: "a file") }
      let mayBeWritten: Bool = !entry.isReadOnly && MountedFile.mayBeWritten(files, at: entry.target)
      service.sentMounts.append((entry.source, entry.target, mayBeWritten))
      if mayBeWritten, !MountedFile.seemsDatabase(path) {
        note(
          "\(service.name) may write to \(shown), so that is kept in a volume, on one host. If it only reads, add :ro.",
          at: value)
      }
      list(entry.source, at: entry.target, entry.isReadOnly, label: nil, for: service)
      send(files, from: path, to: entry.target, entry.isReadOnly, for: service)
    case .volume:
      if wouldLackFiles(path, entry) {
        throw ComposeError(
          "\(shown) would be empty, because a mount carries only text, up to 100 files and 1 MiB. COPY the folder into "
            + "the image with a Dockerfile, or if it holds data, mount a named volume.", at: value.place)
      }
      let volume = mount(entry.source, at: entry.target, entry.isReadOnly, for: service)
      note("\(shown) is the volume \(name(of: volume)), which starts without this machine's files.", at: value)
    }
  }

  /// Whether a new volume would stand for a folder that the service is meant to find full. A folder of data that
  /// something writes to is this machine's own, as a named volume is.
  private func wouldLackFiles(_ path: String, _ entry: ComposeMountEntry) -> Bool {
    guard case .folder = host.entry(path), host.running?.sources.values.contains(entry.source) != true,
      host.running?.mounts.contains(where: { $0.label != nil && $0.label == labels[entry.source] }) != true,
      files(at: path)?.isEmpty != true
    else { return false }
    let sharing = mountEntries.filter { $0.source.isWithin(entry.source) || entry.source.isWithin($0.source) }
    return !sharing.contains { other in
      let isData = !other.isOwn || HostPaths.seemsData(other.path ?? "", at: other.target)
      return !other.isReadOnly && isData && labels[other.source] != nil
    }
  }

  /// `isNested` says that a folder above or below the entry's is a volume.
  func wantsVolume(_ entry: ComposeMountEntry, isNested: Bool) -> Bool {
    guard let path = entry.path else { return true }
    return if case .volume = fate(of: path, entry, isNested: isNested) { true } else { false }
  }

  /// Whether the entry's service may write to a source that its image has.
  func writesToSources(_ entry: ComposeMountEntry) -> Bool {
    guard let path: String = entry.path, entry.service["build"] != nil, !entry.isReadOnly,
      !KeptPath.isThrowAway(entry.target), labels[entry.source] == nil || isSourceCode(path, of: entry.service)
    else { return false }
    return if case .inImage = ownFate(of: path, entry, isNested: false) { true } else { false }
  }

  private func isSourceCode(_ path: String, of service: ComposeService) -> Bool {
    images.context(of: service)?.isWithin(path) == true
  }

  /// The guess for a path that is no volume yet.
  private func fate(of path: String, _ entry: ComposeMountEntry, isNested: Bool) -> Fate {
    let own: Fate = ownFate(of: path, entry, isNested: isNested)
    if case .inImage = own { return own }
    return writtenSources.contains(entry.source) ? .inOtherImage : own
  }

  /// The same, if no other service had the mount.
  private func ownFate(of path: String, _ entry: ComposeMountEntry, isNested: Bool) -> Fate {
    let (shown, target) = (host.relative(path), entry.target)
    guard entry.isOwn || !HostPaths.belongsToSystem(path) else {
      if ReleaseRules.zoneFiles.contains(path), path == target { return .zoneOfHost }
      return .refused(
        "\(path) belongs to the host. Remove the mount, or take over the job and set volumes { enabled = true } on the "
          + "hosts.")
    }
    if isSourceCode(path, of: entry.service) {
      return fate(
        ofSource: path, entry, note: "The mount of the source code is left out, so the image has to contain it.")
    }
    if let kept = keptFiles(for: path, entry.source, at: target, of: entry.service) { return .files(kept) }
    let found = host.entry(path)
    if case .file = found, !entry.isReadOnly, MountedFile.seemsDatabase(path) {
      return .files(firstContent(of: path, entry))
    }
    let isData = HostPaths.seemsData(path, at: target) && (!entry.isReadOnly || found == .missing || isNested)
    let isFolder = if case .folder = found { true } else { false }
    if !isFolder || (entry.isOwn && !isData), let files = files(at: path), !files.isEmpty {
      return .files(addingForeignFiles(to: files, at: path, entry.source))
    }
    let hasExtension = path.lastComponent.dropLast(2).contains(".") && target.lastComponent.contains(".")
    if case .file = found {
      return .refused("\(shown) is no UTF-8 text of at most 1 MiB. COPY it into the image, or keep it in a volume.")
    } else if found == .missing, hasExtension, !isData {
      return .refused("\(shown) does not exist. Create it, or remove the mount.")
    } else if isFolder, !isData, images.context(of: entry.service).map(path.isWithin) == true, files(at: path) == nil {
      return fate(
        ofSource: path, entry,
        note: "\(shown) is left out as a part of the source code, so the image has to contain it.")
    }
    return .volume
  }

  /// What this machine has written to its own copy of a database must not replace that of the cluster. One that is no
  /// text starts empty, like a folder of data.
  private func firstContent(of path: String, _ entry: ComposeMountEntry) -> [MountedFile] {
    let running: ComposeMount? = host.running?.mounts.first { $0.source == entry.source && !$0.files.isEmpty }
    if let running { return running.files.map { kept($0, in: path) } }
    if let files: [MountedFile] = files(at: path) { return files }
    note("\(host.relative(path)) starts empty, without the data that this machine has in it.", at: entry.value)
    return [MountedFile(path: path, text: "")]
  }

  /// Files for development mount the sources over their copy in the image, which some images therefore lack.
  private func fate(ofSource path: String, _ entry: ComposeMountEntry, note: String) -> Fate {
    guard !images.mayCopy(path, for: entry.service) else { return .inImage(note: note) }
    let otherStage: String = entry.service["build"]?["target"] == nil ? "" : ", or build a later stage than this target"
    return .refused(
      "The hosts do not have \(host.relative(path)). COPY it to \(entry.target) in the Dockerfile\(otherStage).")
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

}
