import API
import Agent
import Base
import Client
import Configuration
import Reactor
import Region
import Runner
import Server
import Wire
import Workload

/// Makes the calls with which the runner's `BlobStore` reads pushed images.
final class ImageLink {
  private var calls: [LocalCallID: BlobStore.Completion] = [:]

  func connect(_ shell: AgentShell) {
    shell.runner?.blobs.callLeader = { [unowned self, unowned shell] request, namespace, completion in
      var options = QueryOptions(region: shell.configuration.region, allowStale: false)
      options.namespace = namespace
      options.authToken = shell.agent.client?.ownToken ?? ""
      var body: [UInt8] = []
      request.pack(with: options, into: &body)
      calls[shell.agent.call(.nomaddReadImage, body, at: shell.loop.moment)] = completion
    }
  }

  func finish(_ call: LocalCallID, _ result: Result<[UInt8], RPCErrorMessage>) {
    guard let completion = calls.removeValue(forKey: call) else { return }
    switch result {
    case .success(let reply):
      completion((try? ImageProgress(decoding: reply.bytes)) ?? ImageProgress(failure: "the answer is malformed"))
    case .failure(let error): completion(ImageProgress(failure: APIFailure(rpcError: error.text).text))
    }
  }
}
