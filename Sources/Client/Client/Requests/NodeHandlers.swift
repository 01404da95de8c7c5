import Base
import RPC
import Wire
import Workload

/// A `NodeCall` that the client has admitted. The I/O layer gives it to its `NodeHandlers`.
public struct NodeOrder: Hashable, Sendable {
  /// To be passed to `ClientMachine.answer`.
  public let request: RequestID
  let name: String
  let body: [UInt8]
}

/// The functions with which an I/O layer, real or simulated, answers `NodeCall`s.
public struct NodeHandlers {
  /// To be called exactly once, now or later.
  public typealias Completion<Reply> = (Result<Reply, NodeFailure>) -> Void

  private var handlers: [String: ([UInt8], @escaping (ForwardAnswer) -> Void) -> Void] = [:]

  public init() {}

  /// Makes `handler` answer the call, in place of any earlier one.
  public mutating func serve<Request, Reply>(
    _ call: NodeCall<Request, Reply>, with handler: @escaping (Request, @escaping Completion<Reply>) -> Void
  ) {
    handlers[call.name] = { body, answer in
      guard let request = try? Request(decoding: body.bytes) else { return answer(.unreadable) }
      handler(request) { result in
        switch result {
        case .success(let reply): answer(.reply(reply.packed))
        case .failure(let failure): answer(.error(failure.text))
        }
      }
    }
  }

  /// Calls `completion` once, possibly at once. A call without a handler is refused.
  public func perform(_ order: NodeOrder, completion: @escaping (ForwardAnswer) -> Void) {
    guard let handler = handlers[order.name] else {
      return completion(.error("this agent does not serve \(String(order.name.prefix(64)).quoted); upgrade it"))
    }
    handler(order.body, completion)
  }
}

extension ForwardAnswer {
  static let unreadable = ForwardAnswer.error("the request cannot be read")
}
