import Base
import Client
import Region
import Server
import Wire
import Workload

/// Keeps the chunks of a pushed image on the host that has received them (docs/internals/images.md).
extension AgentMachine {
  /// The body to send to the servers; nil if the call stays on this host.
  mutating func divertingPush(_ method: RPCMethod, _ body: [UInt8], _ call: LocalCallID) -> [UInt8]? {
    guard method == .nomaddPushImage || method == .nomaddUploadImage, let node: String = client?.persisted.nodeID else {
      return body
    }
    do throws(WireError) {
      if method == .nomaddPushImage {
        var patch: MessagePackPatch = MessagePackPatch()
        patch.set("\(PushedImage.nearNodeField)") { $0.pack(node) }
        var patched: [UInt8] = []
        try patch.apply(to: body.bytes, into: &patched)
        return patched
      }
      let request: ImageRequest = try ImageRequest(decoding: body.bytes)
      guard request.destination.node == node, !request.destination.ticket.isEmpty else { return body }
      events.append(.uploaded(call, request))
    } catch {
      finish(call, .failure(RPCErrorMessage("msgpack decode error: \(error)")))
    }
    return nil
  }

  /// Answers `.uploaded`.
  public mutating func answerUpload(_ call: LocalCallID, _ progress: ImageProgress, at now: Moment) {
    self.now = now
    finish(call, progress.errorText.map { .failure(RPCErrorMessage($0)) } ?? .success(progress.packed))
  }
}
