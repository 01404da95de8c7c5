import ACL
import Base
import State
import Wire
import Workload

/// `Nomadd.ResolveImage`. A node asks the registry, because it has the logins, certificates and mirrors of a pull.
enum ImageResolution {
  /// How many nodes are asked in turn, if they do not answer.
  private static let attemptsMax = 3

  static func begin(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let query = StateQuery(request, core)
    let asked: TaskImage = try query.decoded()
    guard !asked.image.isEmpty else { throw RequestError.invalid("the request needs an Image") }
    guard query.state.hasNamespace(spelled: query.namespace) else {
      throw RequestError.invalid("the namespace does not exist; see 'nomad namespace list'")
    }
    var image = TaskImage()
    (image.image, image.username, image.password) = (asked.image, asked.username, asked.password)
    image.wantsVolumes = asked.wantsVolumes
    var fetch = ImageFetch()
    fetch.job.namespace = query.namespace
    fetch.images = [image]
    var nodes: [NodeID] = []
    query.state.forEachNode { node in
      guard nodes.count < attemptsMax, node.status == Node.ready, node.eligibility == Node.eligible,
        node.attribute(NodeAttribute.fetchesImages.name) != nil, node.attribute("driver.docker") != nil,
        node.unhealthyDrivers["docker"] == nil
      else { return }
      nodes.append(node.id)
    }
    ask(nodes[...], fetch, for: request.caller, &core, &effects)
  }

  private static func ask(
    _ nodes: ArraySlice<NodeID>, _ fetch: ImageFetch, for caller: CallerID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    guard let node = nodes.first else { return core.respond(caller, &effects, with: ImageFetchProgress()) }
    NodeCall.resolveImage.send(fetch, to: node, &core, &effects) { server, answer, effects in
      switch answer {
      case .success(let progress): server.core.respond(caller, &effects, with: progress)
      case .failure where nodes.count > 1: ask(nodes.dropFirst(), fetch, for: caller, &server.core, &effects)
      case .failure(let failure):
        let text = "no host could ask the registry (\(failure.text)); see 'nomad node status'"
        server.core.fail(caller, RequestError.coded(503, text).text, &effects)
      }
    }
  }
}
