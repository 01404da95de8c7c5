import Client
import Configuration
import Crypto
import Durable
import Joining
import Reactor
import Wire

extension SetUpDirectory {
  /// What `SecretPlan.verdict` needs. It is read without the lock, which a `nomadd join` that restarts the agent holds.
  package func host(of given: AgentConfiguration) throws -> HostState {
    var host = HostState()
    host.region = given.region
    host.isComplete = SmallFile.exists(secureFilePath)
    host.trusted = trustedAuthorities
    host.credentials = credentials
    guard given.isServer else {
      host.client = try given.clientForSecret(holding: host.credentials?.certificate)
      return host
    }
    let secrets = try ServerSecrets(given)
    var server = HostState.Server()
    server.authority = try secrets.authority()
    server.origin = secrets.origin
    server.hasCommitted = secrets.hasCommitted
    server.host = given.hostSignature
    // A promise for the first quorum is in `bootstrap`, and binds the ID that has given it.
    if !given.hasSignature(server.origin?.host), !secrets.hasFormed, SmallFile.exists(secrets.identityFile.path),
      !SmallFile.exists(secrets.directory + "/bootstrap"), given.dataDirectory.map(DataDirectory.isInUse) != true
    {
      server.isBlankCopy = try secrets.storedLog().log == .empty
    }
    // The copy of a cluster's only server has no list of others to join, so the agent refuses it.
    if secrets.hasFormed, given.dataDirectory.map(DataDirectory.isInUse) != true {
      server.isMemberCopy = try secrets.markIfCloned(given) != nil && !SmallFile.exists(secrets.formerAddressFile.path)
    }
    host.server = server
    return host
  }
}

extension AgentConfiguration {
  /// The value for `ServerOrigin.host`. Copies of an image may share their machine ID and even their name.
  package var hostSignature: String { signature(at: "\(advertise.serf.host)") }

  /// A server that has changed to another address of its host is no copy.
  fileprivate func hasSignature(_ text: String?) -> Bool {
    text == hostSignature || HostFacts.current.interfaces.contains { text == signature(at: "\($0.address)") }
  }

  private func signature(at address: String) -> String { "\(HostSystem.machineID ?? "") \(name) \(address)" }

  fileprivate func clientForSecret(holding certificate: Certificate?) throws -> HostState.Client {
    var client = HostState.Client()
    guard let certificate, let directory = clientDirectory else { return client }
    // A file that cannot be read is reported by the agent, with its remedy.
    let bytes: [UInt8]? = try? SmallFile(directory + "/client-state").readChecked()
    let state: ClientPersistedState? = bytes.flatMap { try? ClientPersistedState(decoding: $0.bytes) }
    guard state != nil || !SmallFile.exists(directory + "/client-state") else { return client }
    client.isCopy = try KeyOwnerFile(self)?.namesOtherOwner(of: certificate, than: state) == true
    client.savedServers = state?.servers ?? []
    client.hasAllocations = DiskFiles().names(in: directory + "/allocations")?.isEmpty == false
    if state?.isRefused == true { client.rejection = .duplicate }
    return client
  }
}
