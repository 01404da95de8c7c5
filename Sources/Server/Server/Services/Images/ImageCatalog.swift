import Base
import Crypto
import JSON
import State
import Wire
import Workload

/// The records of pushed images.
struct ImageCatalog {
  let images: [PushedImage]
  /// The IDs of the records that cannot be read.
  private let unreadable: [String]

  /// How long an image waits for its first job, and an interrupted push for its continuation.
  static let gracePeriod = Interval.hours(24)

  /// Reads the images whose namespace, name and digest begin with `scope`.
  init(_ state: StateStore, _ scope: String...) {
    (images, unreadable) = OwnTables.images.rows(beginningWith: Self.id(scope), in: state)
  }

  /// The parts are hashed, because a path is short, and can be listed by those who may not see the image.
  private static func id(_ scope: [String]) -> String {
    scope.map { String((Digest.sha256.of(Array($0.utf8)) ?? []).hexadecimal.prefix(32)) }.joined(separator: "/")
  }

  static func id(of image: PushedImage) -> String { id([image.namespace, image.name, image.reference.digest]) }
  static func isUsed(in state: StateStore) -> Bool { OwnTables.images.hasRows(in: state) }

  /// Whether a record that cannot be read may need this file of a node, because it is of the same namespace.
  func mayNeed(unlistedFile file: String) -> Bool {
    unreadable.contains { $0.hasPrefix(Self.id([String(file.prefix { $0 != "." })])) }
  }

  /// Jobs of the namespace, and its other images, wait until the write is applied.
  static func write(
    _ image: PushedImage, for caller: CallerID?, _ answer: ProposalAnswer = .writeMeta, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    try OwnTables.images.write(image, id: id(of: image), for: caller, answer: answer, &core, &effects)
    core.recordChange(to: [.namespace(image.namespace)])
  }

  /// The build that a name means.
  func current(_ name: String, in namespace: String) -> PushedImage? {
    images.filter { $0.serial > 0 && $0.name == name && $0.namespace == namespace }.max { $0.serial < $1.serial }
  }

  /// The bytes of one copy of all images, together with `added`.
  func size(adding added: PushedImage) -> Int {
    var sizes: [String: Int] = [:]
    for image in images + [added] { for (file, blob) in zip(image.files, image.blobs) { sizes[file] = blob.size } }
    return sizes.values.reduce(0, +)
  }

  /// The images with the jobs that name them. It reads all versions and allocations of their namespaces' jobs.
  func listings(_ state: StateStore) -> [ImageListing] {
    var users: [ImageReference: Set<String>] = [:]
    for namespace in Set(images.map(\.namespace)) {
      for job in state.jobs(in: namespace, narrowedTo: "") {
        // An allocation can outlive its version's place in the history.
        let running = state.allocations(of: job.key).filter { !$0.isTerminal }.compactMap(\.job)
        var seen: Set<UInt64> = []
        for version in [job] + state.versions(of: job.key) + running where seen.insert(version.version).inserted {
          for reference in version.groups.flatMap({ $0.tasks }).flatMap({ $0.pushedReferences(in: namespace) }) {
            users[reference, default: []].insert(job.parentKey?.id ?? job.key.id)
          }
        }
      }
    }
    return images.map { image in
      var listing = ImageListing()
      listing.image = image
      listing.isCurrent = current(image.name, in: image.namespace) == image
      listing.jobs = users[image.reference]?.sorted() ?? []
      return listing
    }
  }

  /// The images that nothing needs. A name's last build stays as long as a former one, which it would otherwise mean.
  func garbage(_ state: StateStore, at now: WallTime) -> [PushedImage] {
    let all = listings(state)
    let usedNames = Set(all.filter { !$0.jobs.isEmpty }.map { [$0.image.namespace, $0.image.name] })
    func isRecent(_ time: WallTime?) -> Bool { time.map { now < $0 + Self.gracePeriod } ?? false }
    return all.compactMap { listing in
      let image = listing.image
      let isAwaited = isRecent(image.pushTime) || usedNames.contains([image.namespace, image.name])
      let isNeeded = !listing.jobs.isEmpty || isRecent(image.uploadTime) || (listing.isCurrent && isAwaited)
      return isNeeded && state.hasNamespace(image.namespace) ? nil : image
    }
  }

  /// Records in each task which pushed image it means, and returns warnings. A task that already records a build of its
  /// image keeps it, so a stored job that is posted again, as by `job start`, is no release.
  static func pinImages(of job: inout JobDefinition, in state: StateStore) throws -> [String] {
    let namespace = job.namespace
    let isUsed = isUsed(in: state)
    guard isUsed || job.groups.contains(where: { $0.tasks.contains { $0.meta[ImageReference.metaKey] != nil } }) else {
      return []
    }
    let catalog = ImageCatalog(state, namespace)
    // The task would otherwise get an older build, or a registry's image of the same name.
    for task in job.groups.flatMap({ $0.tasks }) where !catalog.unreadable.isEmpty {
      guard let name = task.config["image"]?.string.flatMap(ImageReference.canonical),
        let bad = catalog.unreadable.first(where: { $0.hasPrefix(id([namespace, name])) })
      else { continue }
      throw OwnTables.images.unreadable(bad)
    }
    // A later push under its name lets a build be collected before its job arrives.
    for task in job.groups.flatMap({ $0.tasks }) {
      guard let recorded = ImageReference(of: task, in: namespace),
        recorded.name == task.config["image"]?.string.flatMap(ImageReference.canonical),
        catalog.current(recorded.name, in: namespace) != nil,
        !catalog.images.contains(where: { $0.reference == recorded && $0.pushTime != nil })
      else { continue }
      throw RequestError.invalid(
        "another push has replaced the build of \(recorded.name) that task \(task.name.quoted) names; deploy again, or "
          + "remove \(ImageReference.metaKey) from its meta")
    }
    var warnings: [String] = []
    job.changeEach(\.groups) { group in
      group.changeEach(\.tasks) { task in task.pin(catalog.image(for: task, in: namespace, warnings: &warnings)) }
    }
    // The command records the builds of a Compose application, whose author has no `meta` to edit.
    return job.isCompose ? [] : warnings
  }

  private func image(for task: JobTask, in namespace: String, warnings: inout [String]) -> PushedImage? {
    guard ["docker", "podman"].contains(task.driver), task.config["load"]?.string ?? "" == "",
      let written = task.config["image"]?.string
    else { return nil }
    guard let name = ImageReference.canonical(written) else {
      if written.contains("$"), images.contains(where: { $0.name.hasPrefix(written.prefix { $0 != "$" }) }) {
        warnings.append(
          "Task \(task.name.quoted) gets no pushed image, because only the host completes its image's name; use var.*")
      }
      return nil
    }
    let latest = current(name, in: namespace)
    guard let recorded = ImageReference(of: task, in: namespace), recorded.name == name,
      let kept = images.first(where: { $0.reference == recorded && $0.pushTime != nil })
    else { return latest }
    if let latest, latest != kept {
      warnings.append(
        "Task \(task.name.quoted) keeps its build of \(name); for the last push, remove \(ImageReference.metaKey) "
          + "from its meta")
    }
    return kept
  }
}

extension JobTask {
  /// Records the image, and keeps the task off Nomad's clients and other processors. Nil removes both.
  fileprivate mutating func pin(_ image: PushedImage?) {
    guard image != nil || self.meta[ImageReference.metaKey] != nil else { return }
    let target = "${attr.\(PushedImage.attribute)}"
    self.meta[ImageReference.metaKey] = image?.reference.text
    self.constraints.removeAll { $0.left == target }
    if let image { self.constraints.append(Constraint(left: target, operand: "=", right: image.architecture)) }
  }
}
