import Base
import HTTP
import Workload

/// Writes into a job which build of each image it runs, so that no restart changes that.
struct ApplicationImages {
  /// Those of the registries' images, by their names in the file.
  private(set) var digests: [String: String] = [:]
  /// See `ApplicationRecord.Inputs.imageVolumes`.
  private(set) var volumes: [String: [String]] = [:]
  /// The values for `ImageReference.metaKey`, by canonical name.
  private var builds: [String: String] = [:]
  /// The rows of the plan.
  private(set) var changes: [DeployPlan.Change] = []
  /// The builds that have not run yet, each with its canonical name.
  private(set) var unbuilt: [(name: String, build: ImageBuild)] = []
  private var unpushed: [SavedImage] = []
  private let pushed: [ImageView]
  private let client: APIClient
  private let isCompose: Bool

  /// Asks for the digests that are not known yet. Until `build`, each built image is the one that runs.
  init(for application: Application, replacing current: JobView?, _ client: APIClient, _ call: Invocation) throws {
    (self.client, isCompose) = (client, application.isCompose)
    let tasks = application.job.taskGroups.flatMap(\.tasks)
    let running = current?.taskGroups.flatMap(\.tasks) ?? []
    // Nomad's agents have no pushed images, which matters only if there is one to push.
    let listing: JSONValue? =
      application.builds.isEmpty && application.bundles.isEmpty
      ? try client.getIfPresent("/v1/images", as: JSONValue.self) : try ImageCommands.listing(client)
    pushed = listing?.views("Images") ?? []
    let own =
      pushed.filter(\.isCurrent).map(\.name) + application.builds.compactMap { ImageReference.canonical($0.image) }
    var seen: Set<String> = []
    for task in tasks {
      guard let image = task.image, let name = ImageReference.canonical(image), !own.contains(name),
        seen.insert(image).inserted
      else { continue }
      if application.localImages.contains(image) {
        throw ClientError(
          text: "\(image) has pull_policy: never, but the cluster lacks it; run 'nomad image push \(image)'")
      }
      let pinned = running.compactMap(\.image).first { $0.hasPrefix(image + "@") }
      // After a `job run` without digests, the remembered one could be older than what has written the data.
      let remembered = application.inputs.digests[image].flatMap { $0.isEmpty || running.isEmpty ? $0 : nil }
      let former = pinned.map { String($0.dropFirst(image.count + 1)) } ?? remembered
      let wantsLatest = call.flags.bool(.pull) || task.config.flag("force_pull")
      let kept: String? = wantsLatest ? nil : former
      let known: [String]? = kept.flatMap { application.inputs.imageVolumes[image + "@" + $0] }
      var found: (digest: String, volumes: [String]?) = (kept ?? "", known)
      if kept == nil {
        found = try Self.resolve(image, of: task, withVolumes: isCompose, client, call)
      } else if known == nil, isCompose {
        // The image runs already, so a registry that is away must not stop the deploy. Its tasks report the volumes.
        found.volumes = (try? Self.resolve(pinned ?? image, of: task, withVolumes: true, client, call))?.volumes
      }
      let digest: String = found.digest
      volumes[image + "@" + digest] = found.volumes
      if digest.isEmpty, former?.isEmpty == false {
        throw ClientError(text: "no host can tell what \(image) means now; see 'nomad status', and check the registry")
      }
      digests[image] = digest
      guard digest != former || digest.isEmpty else { continue }
      let short = digest.trimmingPrefix("sha256:").prefix(12)
      let text =
        digest.isEmpty
        ? "not pinned: no digest was found; -pull asks again" : "\(former == nil ? "pinned" : "upgraded") to \(short)"
      changes.append(.init("image", image, text))
    }
    for image in pushed
    where image.isCurrent && tasks.contains(where: { $0.image.flatMap(ImageReference.canonical) == image.name }) {
      volumes[image.name] = image.json["Volumes"]?.array?.compactMap(\.string)
    }
    for var build in application.builds {
      guard let name = ImageReference.canonical(build.image) else {
        throw ClientError(text: "\(build.image) cannot be the name of a build; use one such as myapp:1")
      }
      builds[name] = running.map(\.pushedBuild).first { $0.hasPrefix(name + "@") }
      try build.withhold(application.secretFiles, call)
      try build.fit(to: listing?.texts("Architectures") ?? [], call)
      unbuilt.append((name, build))
      changes.append(.init("image", name, "to be built; its services are replaced if it differs"))
    }
    for path in Set(unbuilt.flatMap { $0.build.contexts.values.flatMap(\.withheld) }).sorted() {
      changes.append(.init("file", path, "stays out of the build, unless .dockerignore has !" + path))
    }
  }

  /// Leaves this machine's versions of files that a service has written out of the builds that have not run yet.
  mutating func withhold(written paths: [String], beside secrets: [String], _ call: Invocation) throws {
    guard let first = paths.first, !unbuilt.isEmpty else { return }
    for index in unbuilt.indices { try unbuilt[index].build.withhold(secrets + paths, call) }
    let name = String(first.trimmingPrefix(LocalSystem.resolve(call.system.currentDirectory) + "/"))
    let text =
      (paths.count > 1 ? "and \(paths.count - 1) more stay" : "stays")
      + " as the service has written; Git ignores yours"
    if !changes.contains(.init("file", name, text)) { changes.append(.init("file", name, text)) }
  }

  /// Runs the builds on this machine. That changes nothing in the cluster.
  mutating func build(versions: [JobView], _ call: Invocation) throws {
    var bases: Set<String> = []
    defer { for image in bases.sorted() { LocalEngine.installed(call).first?.remove(tag: image, mayBeMissing: true) } }
    for (position, (name, build)) in unbuilt.enumerated() {
      let isBase = unbuilt[(position + 1)...].contains { !$0.build.mayPull }
      let (digest, declared, saved) = try build.run(as: name, in: client.namespace, isBase: isBase, known: pushed, call)
      volumes[name] = declared
      if isBase { bases.formUnion(build.names) }
      if let saved { unpushed.append(saved) }
      changes.removeAll { $0.kind == "image" && $0.name == name }
      let text = ImageReference(namespace: client.namespace, name: name, digest: digest).text
      guard builds.updateValue(text, forKey: name) != text else { continue }
      let earlier = versions.first { $0.taskGroups.flatMap(\.tasks).map(\.pushedBuild).contains(text) }
      let returning = earlier.map { "the build of version \($0.version) returns" }
      changes.append(.init("image", name, returning ?? "new build \(digest.prefix(12))"))
    }
    unbuilt = []
  }

  /// The paths that a task's image declares as a `VOLUME`; nil if that is not known.
  func declaredVolumes(of task: TaskView) -> [String]? {
    guard let image: String = task.image else { return nil }
    return digests[image].map { volumes[image + "@" + $0] } ?? ImageReference.canonical(image).flatMap { volumes[$0] }
  }

  func push(_ bundles: [(source: String, bundle: FileBundle)], _ call: Invocation) throws {
    for saved in unpushed { _ = try ImageCommands.send(saved, client, call) }
    let held = pushed.filter { $0.isPushed && $0.copies != 0 && !$0.jobs.isEmpty }
    for (source, bundle) in bundles {
      let reference = bundle.saved.image.reference
      if held.contains(where: { $0.name == reference.name && $0.blobs.first?.digest == reference.digest }) { continue }
      _ = try ImageCommands.send(bundle.saved, shownAs: source, client, call)
    }
  }

  /// Has a node ask the registry, since it has the logins, and this machine may have no engine. The digest is empty if
  /// the image has none, or the cluster cannot tell.
  private static func resolve(
    _ image: String, of task: TaskView, withVolumes: Bool, _ client: APIClient, _ call: Invocation
  )
    throws -> (digest: String, volumes: [String]?)
  {
    let login = task.config["auth"].map { $0.array?.first ?? $0 } ?? .null
    // Only the running task can fill in such a login.
    guard !login.text().contains("${") else { return ("", nil) }
    call.console.print("==> Looking up \(image)")
    let body: RequestBody<ImageLookupField> = [
      .image: .string(String(image.trimmingPrefix("docker://"))), .username: .string(login.text("username")),
      .password: .string(login.text("password")), .volumes: .bool(withVolumes),
    ]
    var client = client
    client.timeouts.read = 300
    while true {
      let response = try client.sendUnchecked("PUT", "/v1/images/resolve", body: body.bytes)
      if ImageCommands.isUnsupported(response) { return ("", nil) }
      guard response.status == 200 else { throw ImageCommands.error(response) }
      let progress = try client.json(response).as(ImageProgressView.self)
      guard progress.failure.isEmpty else {
        throw ClientError(
          text: "nothing was released; check the name of \(image), and the login, or if you have built it, run "
            + "'nomad image push \(image)': \(progress.failure)")
      }
      if !progress.isBusy { return (progress.digest, progress.json["Volumes"]?.array?.compactMap(\.string)) }
    }
  }

  func pinned(_ job: JobView) -> JSONObject {
    var result = RequestBody<JobEditField>(editing: job.json)
    result[.taskGroups] = .array(
      job.taskGroups.map { group in
        var edited = RequestBody<JobEditField>(editing: group.json)
        edited[.tasks] = .array(group.tasks.map(pinned))
        return edited.json
      })
    return result.json.object ?? JSONObject()
  }

  private func pinned(_ task: TaskView) -> JSONValue {
    guard let image = task.image else { return task.json }
    var edited = RequestBody<JobEditField>(editing: task.json)
    func set(_ key: String, in field: JobEditField, to text: String) {
      var object = edited[field]?.object ?? JSONObject()
      object[key] = .string(text)
      edited[field] = .object(object)
    }
    if let digest = digests[image], !digest.isEmpty {
      set("image", in: .config, to: image + "@" + digest)
      // A later pull can bring nothing new, and would keep the task from starting while the registry is away.
      if isCompose { edited[.config] = edited[.config]?.without("force_pull") }
    }
    // The servers would take the last push, which may be somebody else's.
    if let name = ImageReference.canonical(image), let build = builds[name] {
      set(ImageReference.metaKey, in: .meta, to: build)
    }
    return edited.json
  }
}

extension TaskView {
  /// Nil unless the task is a container whose image is pulled or pushed.
  var image: String? {
    guard ["docker", "podman"].contains(driver), config.text("load").isEmpty else { return nil }
    return config["image"]?.string.flatMap {
      $0.hasPrefix("oci-archive:") || $0.hasPrefix("docker-archive:") ? nil : $0
    }
  }

  var pushedBuild: String { json["Meta"]?.text(ImageReference.metaKey) ?? "" }
}
