import Base
import HTTP
import Workload

/// Copies a volume of this machine's engine into a new one of the cluster, before any service has started on that. A
/// job with the service's image mounts it meanwhile, and `tar` unpacks the files there with their owners and modes.
struct VolumeCopy {
  let source: String
  let target: String
  let engine: LocalEngine

  private static let folder: String = "/nomadd-copy"
  private static let startTimeout: Interval = .minutes(10)
  private static let messageBytes: Int = 32 << 10

  /// An interrupted copy has left this job, which keeps other writers from the volume.
  static func removeJob(for volume: String, _ client: APIClient) throws {
    try client.delete(path(for: volume), [("purge", "true")])
  }

  private static func jobID(for volume: String) -> String { volume + ".copy" }
  private static func path(for volume: String) -> String { "/v1/job/" + jobID(for: volume).percentEncoded() }

  /// `application` is the job that is going to mount the volume.
  func run(for application: JobView, _ client: APIClient, _ call: Invocation) throws {
    call.console.print("==> Copying \(source) to \(target)".withoutControls())
    try engine.requireUnused(volume: source)
    let archive = try engine.archive(ofVolume: source, at: Self.folder)
    let body: RequestBody<JobRequestField> = [.job: try job(beside: application)]
    _ = try client.put("/v1/jobs", [], body)
    let outcome = Result { try unpack(archive, in: awaitStart(client, call), client, call) }
    try Self.removeJob(for: target, client)
    if case .failure(let error as ClientError) = outcome {
      throw ClientError(
        text: "nothing was released, because \(source) could not be copied (\(error.text)); the image of the service "
          + "needs sh, sleep and tar for that".withoutControls())
    }
    try outcome.get()
  }

  private func job(beside application: JobView) throws -> JSONValue {
    guard let task = application.taskGroups.first(where: { $0.hostVolumes.contains(target) })?.service else {
      throw ClientError(text: "no service mounts \(target)")
    }
    var meta = JSONObject()
    meta[ImageReference.metaKey] = task.json["Meta"]?[ImageReference.metaKey]
    let config: JSONValue = ["image": .string(task.image ?? ""), "entrypoint": ["sleep"], "args": ["86400"]]
    let mount: JSONValue = ["Volume": "new", "Destination": .string(Self.folder)]
    let own: JSONValue = [
      "Name": "copy", "Driver": .string(task.driver), "User": "0", "Meta": .object(meta), "Config": config,
      "VolumeMounts": [mount], "KillTimeout": 1_000_000_000, "Resources": ["CPU": 100, "MemoryMB": 128],
    ]
    let request: JSONValue = [
      "Name": "new", "Type": "host", "Source": .string(target), "AccessMode": "single-node-single-writer",
    ]
    let group: JSONValue = [
      "Name": "copy", "Tasks": [own], "Volumes": ["new": request], "RestartPolicy": ["Attempts": 0, "Mode": "fail"],
      "ReschedulePolicy": ["Attempts": 0, "Unlimited": false],
    ]
    return ["ID": .string(Self.jobID(for: target)), "Type": "batch", "TaskGroups": [group]]
  }

  /// Returns the ID of the allocation.
  private func awaitStart(_ client: APIClient, _ call: Invocation) throws -> String {
    let end = call.system.now() + Self.startTimeout.nanoseconds
    while call.system.now() < end {
      try ChildProgram.requireNoInterruption()
      let all = try client.list(Self.path(for: target) + "/allocations", of: AllocationView.self)
      if let started = all.first(where: { $0.clientStatus == "running" }) { return started.id }
      guard all.allSatisfy({ $0.clientStatus == "pending" }) else { throw ClientError(text: "its task has failed") }
      call.system.pause(250)
    }
    throw ClientError(text: "its task has not started")
  }

  private func unpack(_ archive: Spool, in allocation: String, _ client: APIClient, _ call: Invocation) throws {
    // An earlier attempt may have left files that the source no longer has.
    let script = "cd \(Self.folder) && rm -rf ./* ./.[!.]* ./..?* && exec tar -xpf - --numeric-owner -C /"
    let query: [Parameter] = [
      ("task", "copy"), ("tty", "false"), ("command", JSONValue(texts: ["sh", "-c", script]).text()),
    ]
    var (offset, isSent) = (0, false)
    var rest: ArraySlice<UInt8> = []
    var code: Int64?
    var complaint: [UInt8] = []
    func nextMessages() -> [String]? {
      guard !isSent else { return [] }
      do { if rest.isEmpty, offset < archive.count { rest = try archive.chunk(at: offset)[...] } } catch {
        complaint = Array("\(error)".utf8)
        return nil
      }
      let bytes = Array(rest.prefix(Self.messageBytes))
      (rest, offset, isSent) = (rest.dropFirst(bytes.count), offset + bytes.count, bytes.isEmpty)
      let input: JSONValue = isSent ? ["close": true] : ["data": .string(Base64.encode(bytes.bytes))]
      return [JSONValue.object(["stdin": input]).text() + "\n"]
    }
    do throws(TransportError) {
      let request = client.request("GET", "/v1/client/allocation/\(allocation)/exec", query)
      try call.system.runWebSocket(request, .generated) { event in
        switch event {
        case .connected, .tick, .input, .inputEnded: return nextMessages()
        case .closed(let reason): complaint += reason.utf8
        case .message(let bytes):
          guard let message = try? JSONValue(parsing: bytes).as(ExecMessageView.self) else { return [] }
          if complaint.count < 500 { complaint += (try? Base64.decode(message.stderr.data ?? "")) ?? [] }
          guard message.exited else { return [] }
          code = message.result.exitCode
        }
        return nil
      }
    } catch {
      throw ClientError(text: error.text)
    }
    guard code != 0 else { return }
    let text = String(decoding: complaint.prefix(500), as: UTF8.self).trimmed()
    throw ClientError(text: text.isEmpty ? "the connection was closed" : text.withoutControls())
  }
}
