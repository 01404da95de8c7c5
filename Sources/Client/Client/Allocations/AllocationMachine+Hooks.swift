import Base
import JSON
import Workload

/// Migration of the previous allocation's ephemeral disk. The arrows name the states that can follow.
enum DiskMigrationPhase: Hashable, Sendable {
  /// -> awaitingEnd, done
  case undecided
  /// The disk is on another node and may still be written to. -> locating, done
  case awaitingEnd
  /// The servers are being asked for the other node's HTTP address. -> located, renewingToken, done
  case locating(node: String)
  /// -> fetching
  case located(DiskSource)
  /// -> renewingToken, done
  case fetching
  /// A transfer has failed, and the servers are being asked for the present migrate token. -> awaitingEnd, done
  case renewingToken
  case done
}

/// Where an ephemeral disk is fetched from. The other node can change its address, secret and key at any time.
struct DiskSource: Hashable, Sendable {
  let url: String
  let token: String
  let nodeKey: String
}

/// An allocation's ephemeral disk: its way here, and its way on to a replacement.
struct AllocationDisk: Hashable, Sendable {
  var phase = DiskMigrationPhase.undecided
  /// The disk has arrived from another node. Not stored, so a restarted agent may warn needlessly.
  var wasFetched = false
  /// Garbage collection skips the allocation until this time. Set when another node reads the disk.
  var keptUntil: Instant?
  /// Set with `keptUntil`: an agent that drains its node before it exits stays until then.
  var servedUntil: Instant?

  /// After a failed transfer the source is looked up again a few times, and the transfer is repeated if it has changed.
  var triedSource: DiskSource?
  var failure = ""
  /// Replaces the token from the list of allocations, which is not sent again when another node's secret changes.
  var renewedToken: String?
  var remainingLookups = 5

  /// The pause before each lookup, in which the other node can register its change.
  static let lookupPause = Interval.seconds(3)
}

/// Downloads before tasks start, and the outcomes of all hooks.
extension AllocationMachine {
  /// Whether the allocation was replaced during its disk migration. It then ends only after the transfer, because the
  /// migrate token of its replacement is not valid for any earlier allocation.
  var fetchesDiskForReplacement: Bool {
    disk.phase != .undecided && disk.phase != .done && mustStop && ending == nil && !isForgotten
      && allocation.nextAllocation != nil && !allocation.clientStatus.hasEnded
  }

  /// False while tasks must wait for the disk.
  mutating func prepareDisk(_ context: Context, at now: Moment, into out: inout [TaskDirective]) -> Bool {
    switch disk.phase {
    case .undecided:
      disk.phase = .done
      guard group.disk.isSticky || group.disk.migrates, tasks.allSatisfy({ $0.phase == .waiting }) else { break }
      guard let previous = allocation.previousAllocation else {
        if allocation.health?.isCanary == true {
          finishDisk(failure: "a canary does not get the disk of the allocation that it replaces", at: now)
        }
        break
      }
      if context.isPreviousLocal {
        // Any of these predecessors may have the data. A move replaces only empty directories, so the data of the
        // oldest one that has any is kept.
        for holder in context.diskSources.dropLast() + [previous] {
          out.append(.moveData(from: holder, to: id, tasks: tasks.map(\.task.name)))
        }
        if context.isDiskMissing, let holder = context.diskSources.first {
          addDiskEvent("The ephemeral disk may be empty: this node does not have allocation \(holder)", at: now)
        }
      } else if group.disk.migrates {
        disk.phase = .awaitingEnd
        addDiskEvent("Waiting for the ephemeral disk of allocation \(previous)", at: now)
      } else {
        finishDisk(failure: "allocation \(previous) is not on this node, and migrate is not set", at: now)
      }
    case .located(let source):
      disk.phase = .fetching
      disk.triedSource = source
      let names = tasks.map(\.task.name)
      // Every hook belongs to a task, so the first task stands in for the allocation.
      out.append(hook(.fetchDisk(url: source.url, token: source.token, nodeKey: source.nodeKey, tasks: names), of: 0))
    case .awaitingEnd, .locating, .fetching, .renewingToken, .done: break
    }
    return disk.phase == .done
  }

  mutating func finishDisk(failure: String?, at now: Moment) {
    disk.phase = .done
    isChanged = true
    if let failure { addDiskEvent("Starting with an empty ephemeral disk: \(failure)", at: now) }
  }

  /// Looks the disk's source up again, or gives up with the failure of the last transfer.
  mutating func retryDisk(at now: Moment) {
    guard disk.remainingLookups > 0 else { return finishDisk(failure: disk.failure, at: now) }
    disk.remainingLookups -= 1
    disk.phase = .renewingToken
  }

  private mutating func addDiskEvent(_ text: String, at now: Moment) {
    isChanged = true
    for index in tasks.indices { tasks[index].addEvent(TaskEventType.taskSetup, text, ["message": text], at: now) }
  }

  /// Downloads the task's artifacts one at a time, so that a later artifact reliably overwrites an earlier one. Returns
  /// false until all are downloaded.
  mutating func download(for index: Int, _ host: TaskHost, at now: Moment, into out: inout [TaskDirective]) -> Bool {
    guard let block = tasks[index].artifacts.first else { return true }
    guard !tasks[index].isDownloading, hasPrerequisites(of: index) else { return false }
    let artifact: Artifact
    let meter = WorkMeter()
    defer { remainingBudget -= meter.spent + WorkMeter.processCost }
    do throws(TaskFailure) {
      artifact = try TaskPreparation(self, tasks[index].task, host, meter).artifact(block)
      try meter.check()
    } catch {
      tasks[index].fail(error.text, at: now)
      isChanged = true
      return false
    }
    // `artifacts` is a slice that shrinks from the front, so index 0 means the first download.
    if tasks[index].artifacts.startIndex == 0 || tasks[index].phase != .rendering {
      tasks[index].addEvent(TaskEventType.downloadingArtifacts, "Client is downloading artifacts", at: now)
      isChanged = true
    }
    tasks[index].isDownloading = true
    out.append(hook(.download(artifact), of: index))
    return false
  }

  /// Queues the artifacts in `secrets/` again, because that directory is in memory and a reboot empties it.
  mutating func requeueSecretArtifacts(_ host: TaskHost) {
    for index in tasks.indices where !tasks[index].isDead && tasks[index].artifacts.isEmpty {
      let task = tasks[index].task
      // A task that cannot be prepared fails with that reason when it starts.
      guard !task.artifacts.isEmpty, let preparation = try? TaskPreparation(self, task, host, WorkMeter()) else {
        continue
      }
      let lost = task.artifacts.filter { block in
        let path = "/\(task.name)/\(preparation.artifact(block).destination)".canonicalPath
        return path.pathParts.starts(with: [task.name, "secrets"])
      }
      tasks[index].artifacts = lost[...]
    }
  }

  /// Whether the task has its Vault token and the values of its `secret` blocks, which an artifact may need.
  private func hasPrerequisites(of index: Int) -> Bool {
    !tasks[index].task.hasPrerequisites
      || TemplateDefinition.all(of: tasks[index].task).enumerated().allSatisfy {
        !$0.element.isPrerequisite || tasks[index].rendered[$0.offset] != nil
      }
  }

  mutating func cancelFetches(into out: inout [TaskDirective]) {
    if ending != nil {
      // Cancel first, because a poststop task may have just started a download.
      if disk.phase == .fetching { out.insert(hook(.cancelFetch, of: 0), at: 0) }
      disk.phase = .done
    }
    for index in tasks.indices where tasks[index].isDead && tasks[index].isDownloading {
      tasks[index].isDownloading = false
      out.append(hook(.cancelFetch, of: index))
    }
  }

  func hook(_ hook: TaskHook, of index: Int) -> TaskDirective {
    .hook(TaskID(allocation: id, task: tasks[index].task.name), hook)
  }

  mutating func finishHook(_ outcome: HookOutcome, of index: Int, at now: Moment, _ effects: inout Effects) {
    switch outcome {
    case .downloaded(let failure):
      guard tasks[index].isDownloading, let block = tasks[index].artifacts.first else { return }
      tasks[index].isDownloading = false
      guard let failure else {
        // Setting `changed` to nil re-evaluates all templates, since they may read the downloaded files.
        templates[tasks[index].task.name]?.changed = nil
        return tasks[index].artifacts.removeFirst(1)
      }
      let source = block.source.withoutURLSecrets
      let reason = tasks[index].redacted(failure).replacing(block.source, with: source).withoutSecretsOfURLs
      let text = "failed to download artifact \(source.quoted): \(reason)"
      tasks[index].addEvent(TaskEventType.failedArtifactDownload, text, ["download_error": text], at: now)
      isChanged = true
      finishRun(index, .failure, at: now, &effects)
    case .diskFetched(let failure):
      disk.wasFetched = failure == nil
      guard let failure, disk.phase == .fetching else { return finishDisk(failure: failure, at: now) }
      disk.failure = failure
      retryDisk(at: now)
    case .answered(let query, .success(let text)):
      handle(.success(.string(text)), to: query, of: tasks[index].task.name)
    case .answered(let query, .failure(let error)):
      // A deleted file is treated like a deleted variable: the task keeps the last value.
      // A missing one may yet come from a prestart task, if that has no templates and so cannot be waiting itself.
      let mayAppear = tasks.contains {
        $0.kind == .prestart && !$0.isSidecar && !$0.isDead && $0.task.templates.isEmpty
      }
      let waits = mayAppear || !tasks[index].state.startedAt.isZero
      handle(waits ? .failure(error) : .success(["Error": .string(error.text)]), to: query, of: tasks[index].task.name)
    case .readFromConsul(let query, let result): handle(result, to: query, of: tasks[index].task.name)
    case .rendered(let outcome): finishRendering(outcome, of: index, at: now)
    case .scriptEnded(let script, let result): finishScript(script, result, of: index, at: now)
    case .calledConsul, .calledVault, .diskMeasured, .diskSurveyed, .synchronised: break
    }
  }

  private mutating func finishScript(
    _ script: ChangeScript, _ result: Result<Int, TaskFailure>, of index: Int, at now: Moment
  ) {
    let task = tasks[index].task.name
    if let count = templates[task]?.runningScripts { templates[task]?.runningScripts = max(0, count - 1) }
    let name = "script \(script.command) with arguments"
    let list = "[\(script.arguments.joined(separator: " "))]"
    let text =
      switch result {
      case .success(0): "Template successfully ran \(name): \(list). Exit code: 0"
      case .success(let code): "Template ran \(name) \(list) on change but it exited with code: \(code)"
      case .failure(let error): "Template failed to run \(name) \(list) on change: \(error.text)"
      }
    isChanged = true
    tasks[index].addEvent(
      result == .success(0) ? TaskEventType.taskHookMessage : TaskEventType.taskHookFailed, text, ["message": text],
      at: now)
    if result != .success(0), script.failsTask, tasks[index].isRunningWithoutStop {
      tasks[index].fail("Template script failed, task is being killed", at: now)
    }
  }
}
