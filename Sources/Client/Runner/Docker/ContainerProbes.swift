import Base
import Client
import HTTP
import Reactor
import Workload

/// Looks at a container that has been created, for its `StartChecks`.
struct ContainerProbes {
  let container: String
  let ports: [AllocatedPort]
  /// Host ports that no container may take, even while nothing listens on them.
  let trustedPorts: [PortHolder]
  let engine: DockerEngine
  let loop: Loop
  /// False once nobody waits for a finding.
  let isWanted: () -> Bool

  typealias ProbeCompletion = (Result<StartChecks.Finding, HTTPRequestFailure>) -> Void

  func look(_ probe: StartChecks.Probe, completion: @escaping ProbeCompletion) {
    switch probe {
    case .describe(let path):
      engine.sendRequest("GET", path) { completion($0.map { .description(EndpointRequest.json($0.body) ?? .null) }) }
    case .directory(let path):
      let target = "/containers/\(container)/archive?path=\(path.percentEncoded())"
      let request = engine.sendRequest("HEAD", target) { result in
        if case .success(let response) = result, response.status >= 500 {
          return completion(
            .failure(HTTPRequestFailure(status: response.status, text: "cannot inspect \(path.quoted)")))
        }
        completion(result.map(PodmanAdditions.finding(ofDirectoryIn:)))
      }
      request.acceptsAnyStatus = true
    case .rootFileSystem: lookAtRootFileSystem(completion)
    case .freePorts:
      loop.submitWork(in: .disk) { [trustedPorts, ports] () -> TaskFailure? in
        do throws(TaskFailure) { try PortHolder.requireFree(ports, everywhere: false, trusted: trustedPorts) } catch {
          return error
        }
        return nil
      } completion: { refusal in
        completion(.success(refusal.map { .refusal($0) } ?? .clear))
      }
    }
  }

  /// Has Podman mount the container's files for `ContainerRoot`.
  private func lookAtRootFileSystem(_ completion: @escaping ProbeCompletion) {
    engine.sendRequest("POST", PodmanAdditions.path(ofContainer: container, action: "mount")) { [self] result in
      guard isWanted() else { return }
      let path: String
      switch result {
      case .failure(let failure): return completion(.failure(failure))
      case .success(let response): path = String(decoding: response.body.prefix { $0 != 0x0A }, as: UTF8.self)
      }
      loop.submitWork(in: .disk) {
        ContainerRoot.irregularity(at: path)
      } completion: { [self] irregularity in
        engine.sendRequest("POST", PodmanAdditions.path(ofContainer: container, action: "unmount")) { result in
          if let irregularity { return completion(.success(.refusal(PodmanAdditions.refusal(irregularity)))) }
          completion(result.map { _ in .clear })
        }
      }
    }
  }
}
