import Base
import Region
import Server
import Wire
import Workload

/// Where a call goes on an agent with a client. The chunks of a pushed image stay on the host that has received them
/// (docs/internals/images.md).
enum PushRoute {
  case servers(body: [UInt8])
  case ownClient(ImageRequest)

  /// `node` is the ID of the agent's client. A body that cannot be read goes to the servers, which refuse it.
  init(_ method: RPCMethod, _ body: [UInt8], node: @autoclosure () -> String?) {
    self = .servers(body: body)
    guard method == .nomaddPushImage || method == .nomaddUploadImage, let node: String = node() else { return }
    if method == .nomaddPushImage {
      var patch: MessagePackPatch = MessagePackPatch()
      patch.set("\(PushedImage.nearNodeField)") { $0.pack(node) }
      var patched: [UInt8] = []
      if (try? patch.apply(to: body.bytes, into: &patched)) != nil { self = .servers(body: patched) }
    } else if let request: ImageRequest = try? ImageRequest(decoding: body.bytes), request.destination.node == node,
      !request.destination.ticket.isEmpty
    {
      self = .ownClient(request)
    }
  }
}

extension AgentMachine {
  /// Answers `.uploaded`.
  public mutating func answerUpload(_ call: LocalCallID, _ progress: ImageProgress, at now: Moment) {
    self.now = now
    finish(call, progress.errorText.map { .failure(RPCErrorMessage($0)) } ?? .success(progress.packed))
  }
}
