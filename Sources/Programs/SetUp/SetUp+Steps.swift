import Base
import Client
import Configuration
import Crypto
import Daemon
import Durable
import Flags
import Joining
import Reactor
import State
import Wire

extension SetUp {
  /// Does what a plan has decided.
  mutating func perform(_ step: SetUpStep) throws {
    switch step {
    case .note(let sentence): if !isQuiet { printNote(sentence) }
    case .useRegion(let name): try options.set("region", name)
    case .useDatacenter(let name): try options.set("datacenter", name)
    case .usePrivateNetwork(let range): try usePrivateNetwork(range)
    case .replicateACLs(let region, let token): try replicateACLs(authoritativeRegion: region, replicationToken: token)
    case .useGossipKey(let key): try useGossipKey(key)
    case .useGossipAddresses(let addresses): try replaceAddresses(in: "server.server_join.retry_join", by: addresses)
    case .useServers(let addresses):
      if !flags.isGiven("servers") { try replaceAddresses(in: "client.servers", by: []) }
      if !addresses.isEmpty { try options.set("client.servers", addresses) }
    case .expectServers(let count): try expectServers(count)
    case .checkSettings: _ = try checkedConfiguration()
    case .setServerAside(let reason): try setAside(secrets(), because: reason)
    case .setNodeAside(let reason): try setNodeAside(because: reason)
    case .removeKey: try removeIfPresent(directory.key)
    case .forgetServerID:
      // The mark goes first, because a start would take the ID from it.
      try removeIfPresent(ServerStorage.highWaterMarkPath(in: secrets().directory))
      try removeIfPresent(secrets().identityFile.path)
    case .removeHighWaterMark: try removeIfPresent(ServerStorage.highWaterMarkPath(in: secrets().directory))
    case .countTokenUses:
      // The options come first: once the other files exist, a repeated command assumes that the options are final.
      try saveOptions()
      try prepareServerDirectory()
      try update(secrets().usesFile.path, to: [TokenUse]().packed, mode: 0o600, .agent)
    case .stopCountingTokenUses: try secrets().usesFile.remove()
    case .saveOrigin(let origin): try save(origin)
    case .installBackup(let origin): try installBackup(origin)
    case .updateKeyring(let key): try updateKeyring(key)
    case .redirectClient(let servers, let cluster, let raftCluster, let replacesSecret):
      try changeClientState { state in
        state.servers = servers
        state.cluster = cluster ?? state.cluster
        state.move(toRaftCluster: raftCluster)
        guard replacesSecret else { return }
        guard let secret = SecureRandom.uuid() else { throw StartFailure(sentence: "cannot read random bytes") }
        state.replaceSecret(by: secret)
      }
    case .installServer(let authority, let key, let secret):
      try installServer(authority, key: key ?? newKey(), managementSecret: secret)
      try removeIfPresent(secrets().departureFile.path)
    case .installClient(let key, let certificate, let issuer, let trusted):
      try installClient(certificate, key: key, root: issuer, trusting: trusted)
    case .releaseKey: try KeyOwnerFile(configuration())?.release()
    }
  }

  private func secrets() throws(StartFailure) -> ServerSecrets { try ServerSecrets(configuration()) }

  private func removeIfPresent(_ path: String) throws(DurableError) {
    if SmallFile.exists(path) { try SmallFile(path).remove() }
  }

  private mutating func updateKeyring(_ key: [UInt8]) throws {
    let secrets = try secrets()
    let keys = secrets.gossipKeys
    guard SmallFile.exists(secrets.keyringFile.path), keys.first != key else { return }
    // If the key is installed already, this server has missed part of a rotation, and others may use the former key.
    let kept = keys.contains(key) ? keys.filter { $0 != key } : []
    try update(secrets.keyringFile.path, to: KeyringFile.encode([key] + kept), mode: 0o600, .agent)
  }

  private mutating func changeClientState(_ change: (inout ClientPersistedState) throws -> Void) throws {
    guard let client = try configuration().clientDirectory, SmallFile.exists(client + "/client-state") else { return }
    try pauseAgent()
    let storage = try ClientStorage(directory: client)
    var state = try storage.load(machineID: HostSystem.machineID ?? "")
    try change(&state)
    try storage.save(state)
  }

  private mutating func installBackup(_ origin: ServerOrigin) throws {
    guard let backup else { preconditionFailure("a plan restores only the backup that it was told of") }
    let given = try configuration()
    let secrets = try secrets()
    try prepareServerDirectory()
    let state = try backup.installAsFirstSnapshot(in: given) {
      // Once the origin is saved, no agent starts in this directory until the keys are installed too.
      try save(origin)
      try saveOptions()
      // The markers of a copied or moved server do not apply to the restored state.
      for file in [secrets.usesFile, secrets.cloneMarkerFile, secrets.formerAddressFile] { try file.remove() }
    }
    restoredState = state
    hasChanged = true
    var datacenters: Set<String> = []
    state.forEachNode { datacenters.insert($0.datacenter) }
    guard let other = datacenters.min(), !datacenters.contains(given.datacenter) else { return }
    printNote(
      "Warning: this host, and new ones that join it, are in the datacenter \(given.datacenter.quoted), which no "
        + "node of the backup has. `nomadd init --dc \(other.shellQuoted)` changes that.")
  }
}
