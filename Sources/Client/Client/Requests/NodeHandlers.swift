import Base
import History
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
  /// Answers one kind of call.
  public typealias Handler<Request, Reply> = (Request, @escaping Completion<Reply>) -> Void

  private var handlers: [String: ([UInt8], @escaping (ForwardAnswer) -> Void) -> Void] = [:]

  /// For an agent without a client, which refuses every call.
  public init() {}

  /// Takes a handler for each call, so that the compiler asks both I/O layers for a new one.
  public init(
    fetchImages: @escaping Handler<ImageFetch, ImageFetchProgress>,
    resolveImage: @escaping Handler<ImageFetch, ImageFetchProgress>,
    imageWork: @escaping Handler<ImageOrder, ImageProgress>,
    volumeWork: @escaping Handler<VolumeOrder, VolumeProgress>,
    reboot: @escaping Handler<RebootOrder, RebootReply>,
    holdAddress: @escaping Handler<AddressOrder, EncodedFields>,
    lastWords: @escaping Handler<LastWordsRequest, LastWords>,
    searchLogs: @escaping Handler<LogSearch, LogPage>,
    readUsage: @escaping Handler<UsageQuery, UsageAnswer<UsageReport>>,
    sampleTasks: @escaping Handler<UsageQuery, UsageAnswer<TaskSamples>>,
    keepTraffic: @escaping Handler<TrafficDelivery, EncodedFields>
  ) {
    serve(.fetchImages, with: fetchImages)
    serve(.resolveImage, with: resolveImage)
    serve(.imageWork, with: imageWork)
    serve(.volumeWork, with: volumeWork)
    serve(.reboot, with: reboot)
    serve(.holdAddress, with: holdAddress)
    serve(.lastWords, with: lastWords)
    serve(.searchLogs, with: searchLogs)
    serve(.readUsage, with: readUsage)
    serve(.sampleTasks, with: sampleTasks)
    serve(.keepTraffic, with: keepTraffic)
  }

  /// Makes `handler` answer the call, in place of any earlier one.
  public mutating func serve<Request, Reply>(
    _ call: NodeCall<Request, Reply>, with handler: @escaping Handler<Request, Reply>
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
