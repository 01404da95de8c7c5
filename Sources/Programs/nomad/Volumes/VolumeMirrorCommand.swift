import Base
import Flags
import HTTP
import Wire
import Workload

/// `nomad volume mirror`.
enum VolumeMirrorCommand {
  /// How long it follows a first copy that makes no progress.
  private static let patience: Interval = .minutes(1)

  static func run(_ changes: VolumeChanges) throws -> Int32 {
    let call: Invocation = changes.call
    let name: String = call.arguments[0]
    let isEnding: Bool = call.flags.bool(.off)
    guard !isEnding || call.arguments.count == 1 else { return call.failWithUsage("-off takes no host") }
    guard changes.client.namespace != "*" else { return call.failWithUsage("Name one namespace with -namespace") }
    guard let node: String = NodeLookup.fullID(call.arguments.dropFirst().first ?? "", changes.client, call) else {
      return 1
    }
    let job: JobView? = try changes.client.getIfPresent("/v1/job/" + name.percentEncoded(), as: JobView.self)
    let volumes: [VolumeHistoryView] = try changes.list().volumes.filter {
      $0.kind == "dynamic" && ($0.volume.isMirrored(for: name) || job?.hostVolumes.contains($0.volume.name) == true)
    }
    guard let first: VolumeHistoryView = volumes.first(where: { $0.volume.isMirrored(for: name) }) ?? volumes.first
    else {
      let problem: String = job == nil ? "there is no application \(name.goQuoted)" : "\(name) has no volumes"
      throw ClientError(text: problem + "; 'nomad status' lists the applications")
    }
    let change: RequestBody<VolumeChangeField> = [
      .action: isEnding ? "unmirror" : "mirror", .application: .string(name), .nodeID: .string(node),
    ]
    try changes.restartingUsers(of: volumes) { () throws(ClientError) in try changes.perform(change, on: first) }
    guard !isEnding else {
      call.console.print("\(name) is not mirrored.".withoutControls())
      return 0
    }
    if !call.flags.bool(.detach) { try follow(first.volume.id, of: name, changes) }
    return 0
  }

  /// Returns when both copies are equal.
  private static func follow(_ id: String, of name: String, _ changes: VolumeChanges) throws {
    var shown: String = ""
    var calmAt: Int64 = changes.call.system.now()
    while true {
      let volume: VolumeView = try changes.client.get(VolumeKind.host.path(id), as: VolumeView.self)
      guard let mirror: JSONValue = volume.wantedMirror else { throw ClientError(text: "the mirror was ended") }
      let trouble: String = mirror.text("Trouble").withoutControls()
      if trouble.isEmpty { calmAt = changes.call.system.now() }
      guard changes.call.system.now() - calmAt < patience.nanoseconds else {
        throw ClientError(text: "it has one copy. \(trouble). The servers keep trying")
      }
      if mirror.text("Phase") == "equal" { return changes.call.console.print("\(name) is mirrored.".withoutControls()) }
      let progress: String = "Copying to the second host: \(mirror.integer("Percent"))%"
      let text: String = "==> " + (trouble.isEmpty ? progress : trouble)
      if exchange(&shown, with: text) != text { changes.call.console.print(text) }
      changes.call.system.pause(250)
    }
  }
}

extension VolumeView {
  /// Its `VolumeMirror`; nil unless it is meant to have a second copy.
  var wantedMirror: JSONValue? {
    json["Mirror"].flatMap { VolumeMirror.Phase(rawValue: $0.text("Phase")) }.flatMap {
      $0 == .off || $0 == .ending ? nil : json["Mirror"]
    }
  }

  fileprivate func isMirrored(for application: String) -> Bool { wantedMirror?.text("Application") == application }

  /// The node of its second copy, while that is equal.
  var equalMirrorNodeID: String? { wantedMirror.flatMap { $0.text("Phase") == "equal" ? $0.text("NodeID") : nil } }

  /// The state of its second copy in words; nil if it is not meant to have one.
  var mirrorText: String? {
    guard let mirror: JSONValue = wantedMirror else { return nil }
    guard ["alone", "joining"].contains(mirror.text("Phase")) else {
      return "mirrored on " + mirror.text("NodeID").prefix(8)
    }
    return "one copy since " + (GoTime(unixSeconds: mirror.integer("Since") / 1_000_000_000).text ?? "")
  }
}
