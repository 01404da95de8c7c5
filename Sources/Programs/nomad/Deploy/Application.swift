import Base
import Compose
import HTTP
import IngressRecords
import JobFile
import Workload

/// A job with everything that it needs, as a checkout describes it, and what the cluster has of it. Reading it changes
/// nothing.
struct Application {
  let name: String
  let client: APIClient
  /// The stored versions of the job, the current one first.
  let versions: [JobView]
  var record: ApplicationRecord
  /// What this release is made from.
  var inputs: ApplicationRecord.Inputs
  var submitted = SubmittedJob(job: JSONObject(), submission: .null)
  var variable: GuardedVariable
  var secrets = ApplicationSecrets()
  var volumes: ApplicationVolumes
  var builds: [ImageBuild] = []
  var notes: [String] = []
  private(set) var isCompose = false

  var current: JobView? { versions.first }
  /// Whether any release has succeeded.
  var hasRun: Bool { versions.contains(where: \.stable) }
  var path: String { "/v1/job/" + name.percentEncoded() }

  private init(named name: String, _ checkout: Checkout, _ client: APIClient) throws {
    self.name = name
    self.client = client
    let history = try client.getIfPresent("/v1/job/\(name.percentEncoded())/versions", as: JobVersionsView.self)
    versions = history?.versions ?? []
    record = try ApplicationRecord(of: name, client)
    inputs = record.inputs
    if !checkout.repository.isEmpty { inputs.repository = checkout.repository }
    variable = GuardedVariable(path: "nomad/jobs/" + name)
    volumes = try ApplicationVolumes(client)
  }

  /// Nil after printing what is wrong with a job file.
  static func read(_ checkout: Checkout, _ client: APIClient) throws -> Application? {
    func isYAML(_ path: String) -> Bool { path.hasSuffix(".yaml") || path.hasSuffix(".yml") }
    let call = checkout.invocation
    let jobFiles = checkout.names.filter { $0.hasSuffix(".nomad.hcl") || $0.hasSuffix(".nomad") }
    let isChosen = try checkout.paths.isEmpty && ComposeOutline.hasChosenFiles(on: ComposeCommand.host(for: call))
    // With COMPOSE_FILE the folder stands for those files, and not for the compose.yaml of an earlier release.
    let usual = isChosen ? "." : ComposeOutline.usualFiles.first(where: checkout.names.contains)
    var paths = checkout.paths.isEmpty && usual == nil ? jobFiles : checkout.paths
    if paths.isEmpty, usual == nil {
      throw ClientError(text: "this folder has neither a compose.yaml nor a *.nomad.hcl; name the file to deploy")
    }
    if paths.allSatisfy(isYAML) {
      var application = try Application(named: ApplicationName.find(checkout, client), checkout, client)
      if paths.isEmpty { paths = try application.rememberedPaths(usual: usual, call) }
      if paths.isEmpty, let usual, !jobFiles.isEmpty, !application.record.variable.exists {
        paths = [usual] + jobFiles
      } else if paths.allSatisfy(isYAML) {
        try application.readCompose(paths, call)
        return application
      }
    }
    guard paths.count == 1 else {
      throw ClientError(text: "name one of \(paths.joined(separator: ", ")), as in: nomad deploy \(paths[0])")
    }
    if let flag = [FlagName.name, .host].first(where: call.flags.isGiven) {
      throw ClientError(text: "-\(flag.rawValue) is for Compose files; give the job file a variable, and use -var")
    }
    guard let submitted = SubmittedJob.read(call, path: paths[0]), let own = submitted.client(call) else { return nil }
    var application = try Application(named: submitted.id, checkout, own)
    application.inputs.paths = paths
    application.submitted = submitted
    try application.keepGenerations()
    try application.readNeighbors(checkout)
    return application
  }

  /// The files of the last release, for a command that names none. Others can write the record, so it may only choose
  /// between the folder's Compose file and the job file that has the application's name.
  private func rememberedPaths(usual: String?, _ call: Invocation) throws -> [String] {
    let paths = inputs.paths
    guard !paths.isEmpty, paths.allSatisfy(call.system.exists) else { return [] }
    if usual == ".", paths.allSatisfy({ $0.hasSuffix(".yaml") || $0.hasSuffix(".yml") }) { return [] }
    if paths.count == 1, paths[0] == usual || paths[0] == name + ".nomad.hcl" { return paths }
    let former = paths.joined(separator: ", ").withoutControls()
    throw ClientError(text: "the last release was made from \(former); name the files that you want to deploy")
  }

  /// A job file from `job init -from` names each secret's first item, which a release may have superseded.
  private mutating func keepGenerations() throws {
    guard let current, !record.secretOrigins.isEmpty else { return }
    let text = ApplicationSecrets(origins: record.secretOrigins).following(current.json.text()).applied(
      to: submitted.view.json.text())
    submitted.job = try JSONValue(parsing: Array(text.utf8)).object ?? submitted.job
  }

  /// Reads the volume files and the Dockerfile beside a job file.
  private mutating func readNeighbors(_ checkout: Checkout) throws {
    let call = checkout.invocation
    for file in checkout.names where file.hasSuffix("volume.hcl") {
      try volumes.describe(call.system.read(file), file: file, call)
    }
    guard checkout.names.contains("Dockerfile") else { return }
    let own = Set(submitted.view.images).filter {
      ImageReference.canonical($0)?.split(separator: "/").last?.hasPrefix(name + ":") == true
    }
    guard let image = own.first, own.count == 1 else {
      return notes.append("The Dockerfile is not built. That needs one image with the job's name, such as \(name):1.")
    }
    builds = [ImageBuild(image: image, arguments: ["build", "-t", image, "."])]
  }

  // MARK: Compose

  private mutating func readCompose(_ paths: [String], _ call: Invocation) throws {
    if let flag = [FlagName.var, .varFile].first(where: call.flags.isGiven) {
      throw ClientError(text: "-\(flag.rawValue) is for job files; a Compose file takes its variables from .env")
    }
    isCompose = true
    inputs.paths = paths
    if call.flags.isGiven(.host) { inputs.hosts = call.flags.strings(.host).filter { !$0.isEmpty } }
    variable = try GuardedVariable(reading: variable.path, client)
    let conversion = try convert(paths.isEmpty ? ["."] : paths, call)
    notes = conversion.notes
    builds = conversion.builds.map {
      ImageBuild(image: $0.image, arguments: $0.arguments, environment: $0.environment, mayPull: !$0.startsFromOwnImage)
    }

    secrets = ApplicationSecrets(items: variable.items, origins: record.secretOrigins)
    let running = current?.json.text() ?? ""
    let absent = inputs.privateFiles.filter { !call.system.exists($0.key) }.values
    for secret in conversion.secrets {
      let isRemembered = absent.contains { $0.contains(secret.value) }
      secrets.choose(secret.name, value: secret.value, isRemembered: isRemembered, running: running)
    }
    secrets.noteDropped(from: running)
    for volume in conversion.volumes { try volumes.describe(Array(volume.specification.utf8), file: volume.name, call) }

    let text = secrets.applied(to: conversion.job)
    var request = JobFileRequest(name: name, bytes: Array(text.utf8), random: RandomSource(seed: 0))
    request.files = call.system.files
    switch request.parseWithIgnoredKeys() {
    case .failure(let error): throw ClientError(text: error.commandText(file: "the converted job"))
    case .success(let parsed): submitted.job = parsed.job
    }
    try requireOwnHostNames()
  }

  /// Converts the files, with the last release's private files in place of those that this checkout lacks.
  private mutating func convert(_ paths: [String], _ call: Invocation) throws -> ComposeConversion {
    let disk = ComposeCommand.host(for: call)
    let remembered = inputs.privateFiles
    func key(_ path: String) -> String { String(path.trimmingPrefix(disk.directory + "/")) }
    var texts: [String: String] = [:]
    var host = disk
    // Whoever deploys first, the volumes get names that the namespace's deployers may mount.
    host.namespace = volumes.namespace
    host.read = { path in
      let bytes = disk.read(path)
      texts[key(path)] = bytes.map { String(decoding: $0, as: UTF8.self) }
      return bytes
    }
    host.remembered = { path in
      texts[key(path)] = remembered[key(path)]
      return remembered[key(path)]
    }
    try requireVariables(ComposeOutline.variables(paths, name: name, on: host))
    // So far, only Compose files and files of variables have been read.
    let variableFiles = texts.keys.filter { !$0.hasSuffix(".yaml") && !$0.hasSuffix(".yml") }
    let conversion = try ComposeConversion.convert(paths, name: name, hosts: inputs.hosts, on: host)
    let values = Set(conversion.secrets.map(\.value))
    inputs.privateFiles = texts.filter { variableFiles.contains($0.key) || values.contains($0.value) }
    for file in inputs.privateFiles.keys.sorted() where !call.system.exists(file) {
      call.console.print("==> \(file) is not here, so that of the last release is used")
    }
    return conversion
  }

  /// Refuses to blank a setting, or to give a secret its default, because this shell lacks a variable.
  private mutating func requireVariables(_ all: [ComposeOutline.Variable]) throws {
    let lost = all.filter { one in
      guard !one.isSet else { return false }
      guard record.variable.exists else { return one.value.isEmpty && variable.items[one.name] != nil }
      return inputs.variables.contains(one.name) && (one.value.isEmpty || one.isSecret)
    }
    if let first = lost.first {
      let names = Set(lost.map(\.name)).sorted().joined(separator: ", ")
      throw ClientError(
        text: "the last release had \(names), which is not set here; set it in .env, or write \(first.name)= to drop it"
      )
    }
    inputs.variables = Set(all.filter(\.isSet).map(\.name)).sorted()
  }

  /// Refuses a copy that would get a share of the original's visitors.
  private func requireOwnHostNames() throws {
    let added = submitted.view.routes.subtracting(current?.routes ?? [])
    guard !added.isEmpty else { return }
    for other in try client.jobs(otherThan: name) where !other.stop {
      guard let rule = other.routes.intersection(added).map(\.rule).min() else { continue }
      throw ClientError(text: "the job \(other.id) has the route \(rule); give \(name) a name of its own with -host")
    }
  }
}

extension JobView {
  /// The images of the containers, as written.
  var images: [String] { taskGroups.flatMap(\.tasks).compactMap(\.image) }

  /// The tags of each service that asks the ingress for routes.
  var routeTags: [[String]] {
    taskGroups.flatMap { $0.services + $0.tasks.flatMap(\.services) }.map(\.tags).filter(TraefikTags.asksForRoutes)
  }

  /// The rows of a plan for the routes that come and go.
  func routeChanges(from former: JobView?) -> [[String]] {
    let old = former?.routerRules ?? []
    return routerRules.symmetricDifference(old).sorted().map { ["route", $0, old.contains($0) ? "removed" : "new"] }
  }

  /// Equal rules conflict only at the same priority. A maintenance page relies on that.
  fileprivate struct Route: Hashable {
    let rule: String
    let priority: String?
  }

  fileprivate var routes: Set<Route> {
    let all = routeTags.flatMap { tags -> [Route] in
      let pairs = tags.map(TraefikTags.split)
      return pairs.filter { $0.key.hasSuffix(".rule") }.map { key, rule in
        let priorityKey = String(key.dropLast("rule".count)) + "priority"
        return Route(rule: rule, priority: pairs.last { $0.key == priorityKey }?.value)
      }
    }
    return Set(all)
  }

  private var routerRules: Set<String> { Set(routes.map(\.rule)) }
}
