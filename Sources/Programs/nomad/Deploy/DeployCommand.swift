import Base
import Flags
import HTTP
import Ingress
import IngressRecords
import Workload

/// `nomad deploy`. It looks, decides on a `DeployPlan`, prints that, asks about its losses, and only then builds,
/// pushes and writes.
struct DeployCommand {
  private let plan: DeployPlan
  /// These two are nil for a release that only changes variables.
  private var images: ApplicationImages?
  private var volumes: ApplicationVolumes?
  private let client: APIClient
  private let call: Invocation

  private var application: Application { plan.application }
  private var running: RunningApplication { plan.running }
  private var job: JobView { plan.job }
  private var isChanged: Bool { plan.isChanged }

  static func make() -> Subcommand {
    Subcommand(
      words: ["deploy"], synopsis: "Build and release the application in this folder",
      usage: "[options] [-] [<path>...]",
      help: """
        In the folder of a Compose file or a job file:
          nomad deploy
        The first time, for a Compose application that is served over HTTPS:
          nomad deploy -host shop.example.com

        Builds and pushes the images, stores the secrets, makes the missing volumes, and releases what has changed. \
        It asks before it drops a host name, a file or data, or replaces somebody else's secret or application. \
        With -, the folder is a tar archive on standard input. Not in HashiCorp's Nomad CLI.
        """, essentials: [.host, .name, .pull, .dryRun, .json],
      options: [
        Option(.host, .strings, "[<service>[:<port>]=]<name>", "Serve this host name. Repeatable, and remembered."),
        Option(.name, .string, "<name>", "The application's name. Another name makes a separate copy."),
        Option(.from, .string, "<application>", "Give a new copy the settings and secrets of this one."),
        Option(.envFile, .string, "<path>", "Read this file in the place of .env."),
        Option(.pull, help: "Upgrade to the images that the tags mean now."),
        Option(.dryRun, help: "Stop after the plan, and build nothing."),
        Option(.json, help: "Print the plan as JSON, and all else on standard error."),
        Option(.lose, .strings, "<name>", "Accept the loss that the plan gives this name. Repeatable."),
        Option(.keep, .strings, "<service>:<path>", "Keep the service's version of a mounted file. Repeatable."),
        Option(
          .copy, .strings, "<name>", "Send this machine's data: a Docker volume, or a mounted folder. Repeatable."),
        Option(.share, .strings, "<volume>", "Mount the volume that another project has under this name. Repeatable."),
        Option(.yes, help: "Accept every loss."),
        Option(.detach, help: "Do not wait for the outcome of the release."),
        Option(.force, help: "Go on despite a running migration."),
        Option(.verbose, help: "Show the output of builds, all notes, and each changed field."),
      ] + SubmittedJob.options.filter { [FlagName.var, .varFile, .hcl2Strict].map(\.rawValue).contains($0.name) }
    ) { call in
      guard let client = call.client() else { return 1 }
      guard client.namespace != "*" else { return call.failWithUsage("Name one namespace with -namespace") }
      return call.attempt("Error deploying") {
        guard var command = try prepare(client, call) else { return 1 }
        return call.flags.bool(.dryRun) ? 0 : try command.release()
      }
    }
  }

  /// Does all that needs the checkout, none of which changes the cluster. Nil after printing why it has stopped.
  private static func prepare(_ given: APIClient, _ call: Invocation) throws -> DeployCommand? {
    if call.flags.bool(.json) { call.console.textStream = .error }
    let checkout = try Checkout(call)
    defer { checkout.close() }
    try ChildProgram.requireNoInterruption()
    guard let reading: Checkout.Reading = try checkout.read(given) else { return nil }
    var (application, running, client) = (reading.application, reading.running, reading.client)
    if application.isCompose { try requireOwnHostNames(application.job, running, client) }
    try EnvironmentTemplates.requireWholeSecrets(in: application.job, namespace: running.namespace, client)
    var images = try ApplicationImages(for: application, replacing: running.current, client, checkout.invocation)
    var kept: KeptData = KeptData()
    var shownNotes: [String] = call.flags.bool(.verbose) ? [] : application.inputs.notes
    printRememberedFiles(of: application, running, call)

    /// Fits the application to its images' volumes and to the data among its sources. Returns false if it did fit.
    func keepData(isChanged: Bool) throws -> Bool {
      // Read anew after the builds, during which the services go on writing.
      if application.isCompose { running.written = try WrittenPaths(of: running, for: application.job, client) }
      let wanted: KeptData = KeptData(
        for: application.job, running, isChanged: isChanged, declared: images.declaredVolumes)
      let former: KeptData = exchange(&kept, with: wanted)
      if wanted != former, let reread = reading.reread { application = try reread(wanted) }
      (application.inputs.digests, application.inputs.imageVolumes) = (images.digests, images.volumes)
      let local: [String] = try application.findConflicts(with: running, client)
      try images.withhold(written: local, beside: application.secretFiles, checkout.invocation)
      printNotes(of: &application, except: &shownNotes, call)
      return wanted != former && reading.reread != nil
    }
    _ = try keepData(isChanged: false)
    var volumes = try ApplicationVolumes(for: application, running, client)

    var judged: [DeployLoss] = []
    func decide(_ compare: (JobView) throws -> DiffView) rethrows -> DeployPlan {
      var pinned = application
      pinned.submitted.job = images.pinned(application.job)
      let times: [DeployPlan.Change] = pinned.job.taskGroups.compactMap(\.schedule).map {
        DeployPlan.Change("runs", $0.group, $0.summary(at: call.system.now()))
      }
      let diff = try compare(pinned.job)
      return DeployPlan(
        pinned, running, diff: diff, found: images.changes + volumes.changes + times,
        homes: volumes.homes.mapValues(\.id), judged: judged, unbuilt: images.unbuilt.map(\.name),
        commit: checkout.commit)
    }
    func compare(_ job: JSONValue) throws -> DiffView {
      let body: RequestBody<JobRequestField> = [.job: job, .diff: true]
      let answer = try client.json(client.put(running.path + "/plan", [], body))
      let risks = answer.rows("Risks").map { $0.as(JobRiskView.self) }
      if let refusal = risks.first(where: { $0.severity == .refusal }) {
        throw ClientError(text: "nothing was changed, because \(refusal.text)".withoutControls())
      }
      judged = risks.filter { $0.severity == .loss }.map { DeployLoss(name: $0.name, text: $0.text) }
      return answer.as(PlanView.self).diff
    }
    var plan = try decide { try compare($0.json) }
    // A release that builds nothing is known by now, and with it whether its services may have a canary.
    if plan.isChanged, images.unbuilt.isEmpty, application.job.taskGroups.contains(where: { !$0.trees.isEmpty }),
      try keepData(isChanged: true)
    {
      volumes = try ApplicationVolumes(for: application, running, client)
      plan = try decide { try compare($0.json) }
    }
    try plan.requireRoomInRecord()
    // A script gets the plan that knows its builds, or else the last one before the command has stopped.
    let builds = plan.unbuilt
    defer {
      if call.flags.bool(.json) {
        call.console.print(bytes: Array((plan.json(builds: builds).sorted.text(pretty: true) + "\n").utf8))
      }
    }
    print(plan, after: nil, call)
    if plan.isChanged || !plan.unbuilt.isEmpty {
      for line in try ReleaseRoom.remarks(on: plan, client) { call.console.print("    " + line.withoutControls()) }
    }
    if !call.flags.bool(.dryRun) {
      guard try consents(to: plan.losses, running.name, call) else { return nil }
      if !images.unbuilt.isEmpty {
        let (earlier, unbuilt) = (plan, images)
        try images.build(versions: running.versions, checkout.invocation)
        var base: DeployPlan = earlier
        if try keepData(isChanged: decide(earlier.diff(withBuildsOf:)).isChanged) {
          volumes = try ApplicationVolumes(for: application, running, client)
          var former: Application = application
          former.submitted.job = unbuilt.pinned(application.job)
          base = DeployPlan(former, running, diff: try compare(former.job.json))
        }
        plan = decide(base.diff(withBuildsOf:))
        print(plan, after: earlier, call)
        guard try consents(to: plan.losses.filter { !earlier.losses.contains($0) }, running.name, call) else {
          return nil
        }
      }
    }
    return DeployCommand(plan: plan, images: images, volumes: volumes, client: client, call: call)
  }

  private static func printRememberedFiles(
    of application: Application, _ running: RunningApplication, _ call: Invocation
  ) {
    for file in application.rememberedFiles {
      let isNew: Bool = running.privateInputs.texts[file] == nil
      let copied: String = isNew ? "is taken from \(call.flags.string(.from))" : "stays that of the last release"
      let text: String = call.flags.isGiven(.from) ? copied : "is not here, so that of the last release is used"
      call.console.print("==> \(file) \(text)".withoutControls())
    }
  }

  /// A note comes once, so that a new one is seen. `shown` has the hashes of the others, since a line may move.
  private static func printNotes(of application: inout Application, except shown: inout [String], _ call: Invocation) {
    let hashes = application.notes.map { ApplicationSecrets.hash(String($0.drop { $0 != " " }.drop { !$0.isLetter })) }
      .map { String($0.prefix(8)) }
    for (note, hash) in zip(application.notes, hashes) where !shown.contains(hash) {
      call.console.print("Note: " + note.withoutControls())
    }
    shown += hashes
    application.inputs.notes = hashes
  }

  private static func print(_ plan: DeployPlan, after earlier: DeployPlan?, _ call: Invocation) {
    for line in plan.lines(after: earlier) { call.console.print(line) }
    guard call.flags.bool(.verbose), plan.isChanged, earlier == nil else { return }
    call.console.print(JobDiffFormatter(console: call.console, isVerbose: false).text(plan.diff))
  }

  /// Only a person is asked. A script has to name what it gives up, since it cannot know what a yes would answer.
  private static func consents(to losses: [DeployLoss], _ job: String, _ call: Invocation) throws -> Bool {
    let open = losses.filter { !call.flags.strings(.lose).contains($0.name) }
    guard !open.isEmpty, !call.flags.bool(.yes) else { return true }
    if call.console.isInputTerminal { return call.confirm("Accept \(open.count == 1 ? "this loss" : "these losses")?") }
    let options = open.map { "-lose " + $0.name.shellQuoted }.joined(separator: " ")
    let isShared: Bool = open.contains { $0.name == ApplicationCopy.lossName }
    let copying: String = isShared ? "give it others with -env-file FILE or -from APPLICATION, or " : ""
    let other = open[0].name == job ? "choose another -name, or " : copying
    let text =
      "nothing was changed, because \(open.map(\.text).joined(separator: ", and ")); \(other)to accept that, add "
    throw ClientError(text: (text + options).withoutControls())
  }

  /// Refuses a copy that would get a share of the original's visitors.
  private static func requireOwnHostNames(_ job: JobView, _ running: RunningApplication, _ client: APIClient) throws {
    let added = job.routes.subtracting(running.current?.routes ?? [])
    guard !added.isEmpty else { return }
    for other in try client.jobs(otherThan: job.id) where !other.stop {
      guard let rule = other.routes.intersection(added).map(\.rule).min() else { continue }
      throw ClientError(text: "the job \(other.id) has the route \(rule); give \(job.id) a name of its own with -host")
    }
  }

  // MARK: Releasing

  mutating func release() throws -> Int32 {
    try ChildProgram.requireNoInterruption()
    try requireTurn()
    if isChanged { try OrderSupport.require(for: job, client) }
    try images?.push(application.bundles, call)
    let routes = JobRoutes(job, replacing: running.current, client)
    var stored = running.record.variable
    let reply = try write(record: &stored)
    if isChanged {
      let warnings = JobWarnings.merging(routes?.warnings ?? [], into: reply.warnings)
      RegistrationOutput.printWarnings(warnings, about: application.isCompose ? nil : application.submitted, call)
    }
    guard !call.flags.bool(.detach) else {
      call.console.print("The servers release it; see 'nomad status \(running.name)'.")
      return 0
    }
    if !isChanged { ReleaseMonitor.readAhead(job: running.name, evaluation: reply.evalID, client) }
    let code = ReleaseMonitor.follow(job: running.name, evaluation: reply.evalID, client, call)
    guard code != 0 else {
      let outcome = try EndedServices(plan).mend(in: running.name, client, call)
      if outcome == 0, volumes?.homes.isEmpty == false { offerMirror() }
      return outcome == 0 ? try printAddresses(routes) : outcome
    }
    // A checkout without `.env` must not get the one that has just failed. Without a connection the release may still
    // succeed, and the monitor has said so.
    let all = (try? client.list(running.path + "/deployments", of: DeploymentView.self)) ?? []
    if running.hasRun, all.contains(where: { $0.jobSpecModifyIndex == reply.jobModifyIndex && $0.status == "failed" }) {
      var record = ApplicationRecord(stored)
      record.inputs = running.record.inputs
      if try !record.write(client) { warnOfOtherDeploy() }
    }
    return code
  }

  private func offerMirror() {
    // The release has succeeded, whatever this request does.
    guard let list = try? VolumeChanges(client: client.withShortTimeouts, call: call).list(),
      list.json.texts("Mirrorable").contains(where: { list.jobs(of: $0).contains(running.name) })
    else { return }
    let words = (running.namespace == "default" ? [] : ["-namespace", running.namespace]) + [running.name]
    let command = "nomad volume mirror " + words.map(\.shellQuoted).joined(separator: " ")
    call.console.print("Its data is on one host. For failover to a second one, run '\(command)'.".withoutControls())
  }

  /// Carries out the plan's steps.
  private mutating func write(record: inout GuardedVariable) throws -> WriteReplyView {
    var variable = running.variable
    var reply: WriteReplyView?
    for step in plan.steps {
      var isWritten = true
      switch step {
      case .record(var items):
        let targets: [String] = reply == nil ? application.copies.map(\.target) : []
        if !targets.isEmpty { items[ApplicationRecord.copyingItem] = targets.joined(separator: "\n") }
        isWritten = try record.write(items, client)
      case .secrets(let items): isWritten = try variable.write(items, client)
      case .volumes:
        try volumes?.provide(for: plan.job, call)
        for name in running.record.unfinishedCopies { try VolumeCopy.removeJob(for: name, client) }
        for copy in application.copies { try copy.run(for: plan.job, client, call) }
      case .register(let job): reply = try register(job)
      }
      guard !isWritten else { continue }
      if reply != nil { warnOfOtherDeploy() }
      break
    }
    guard let reply else { throw ClientError.overtaken }
    return reply
  }

  private func warnOfOtherDeploy() {
    call.console.error("Warning: another change has begun, so the cluster may not remember this deploy's .env.")
  }

  /// Refuses to stop another release's migration halfway. Any other release may be replaced, as by its own mend.
  private func requireTurn() throws {
    guard isChanged, !call.flags.bool(.force), let current = running.current else { return }
    let order = current.order
    let busy = try client.list(running.path + "/allocations", of: AllocationView.self).first {
      order.isStep($0.taskGroup) && $0.desiredStatus == "run" && ["pending", "running"].contains($0.clientStatus)
    }
    guard let busy else { return }
    throw ClientError(
      text: "another release is still running \(busy.taskGroup); repeat the command when that has ended "
        + "('nomad logs -f \(busy.id.prefix(8))'), or queue this one behind it with -force")
  }

  private func register(_ job: JobView) throws -> WriteReplyView {
    var submission = RequestBody<SubmissionField>(editing: application.submitted.submission)
    if application.isCompose {
      submission = [.source: .string(JSONValue.object(["Job": job.json]).text(pretty: true)), .format: "json"]
    }
    // Each loss of the plan has been accepted by now.
    let consent = JobRisks.names(givenIn: call) + plan.losses.map { $0.volume ?? $0.name }
    let body: RequestBody<JobRequestField> = [
      .job: job.json, .submission: submission.json, .enforceIndex: true, .lose: .array(consent.map(JSONValue.string)),
      .jobModifyIndex: .integer(running.current?.jobModifyIndex ?? 0),
    ]
    do throws(ClientError) { return try client.json(client.put("/v1/jobs", [], body)).as(WriteReplyView.self) } catch {
      if case .jobIndexConflict = error.code { throw ClientError.overtaken }
      throw error
    }
  }

  /// Ends with the URLs. Returns 2 if the application runs, but cannot be reached by its names.
  private func printAddresses(_ earlier: JobRoutes?) throws -> Int32 {
    var urls: [String] = []
    if !job.routeTags.isEmpty {
      if let routes = earlier ?? JobRoutes(job, client) {
        // A command that is repeated after an interruption has followed a release too.
        let hasReleased = isChanged || running.current?.stable == false
        if hasReleased || !routes.warnings.isEmpty, case let code = routes.confirm(call), code != 0 { return code }
        let overview = try client.getIfPresent("/v1/overview", as: OverviewView.self)
        let own = overview?.jobs.first { $0.id == running.name && $0.namespace == running.namespace }
        urls = Set(own?.requestedURLs ?? []).sorted()
      } else if application.isCompose {
        let name = job.routeTags.flatMap(TraefikTags.hostNames).first ?? "example.com"
        call.console.error(
          "\(running.name) runs, but no ingress serves \(name). With a management token, run once: "
            + "nomad ingress init -domain \(name)")
        return 2
      }
    }
    for url in try publishedPorts() + urls { call.console.print(url.withoutControls()) }
    return 0
  }

  /// A line for each static port.
  private func publishedPorts() throws -> [String] {
    let labels = job.taskGroups.flatMap { group in
      group.networks.flatMap(\.reservedPorts).map { [group.name, $0.label] }
    }
    guard !labels.isEmpty else { return [] }
    var lines: [String] = []
    for stub in try client.list(running.path + "/allocations", of: AllocationView.self)
    where stub.clientStatus == "running" && labels.contains(where: { $0[0] == stub.taskGroup }) {
      let ports = try client.get("/v1/allocation/" + stub.id, as: AllocationView.self).allocatedResources.shared.ports
      lines += ports.filter { labels.contains([stub.taskGroup, $0.label]) }
        .map { "\(stub.taskGroup): port \($0.value) of \(stub.nodeName) (\($0.hostIP))" }
    }
    return Set(lines).sorted()
  }
}

extension DeployCommand {
  /// For an application that differs from the running one only in its variables. Prints which services that changes.
  init(releasing application: Application, after running: RunningApplication, _ client: APIClient, _ call: Invocation)
    throws
  {
    let body: RequestBody<JobRequestField> = [.job: application.job.json, .diff: true]
    let diff: DiffView = try client.json(client.put(running.path + "/plan", [], body)).as(PlanView.self).diff
    let commit: String = running.current?.definition.releaseBlock?.commit ?? ""
    let plan: DeployPlan = DeployPlan(application, running, diff: diff, commit: commit)
    try plan.requireRoomInRecord()
    self.init(plan: plan, images: nil, volumes: nil, client: client, call: call)
    call.console.print(plan.title + (plan.isChanged ? "" : ": nothing has changed"))
    let shown: [DeployPlan.Change] = application.secrets.changes + plan.changes.filter { $0.kind == "service" }
    for row in shown { call.console.print("    \(row.kind) \(row.name): \(row.text)".withoutControls()) }
  }
}
