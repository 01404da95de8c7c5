import APIClient
import Base
import Configuration
import Crypto
import Daemon
import JSON
import Joining
import Server

/// Replaces what follows from a cluster's secret besides its CA: the first management token of each region, and the
/// first gossip key. Only the CA's key tells which those are, so `nomadd rotate-ca` does this before it replaces that.
/// Each step can be repeated.
struct SecretRetirement {
  let authority: ClusterAuthority
  let directory: SetUpDirectory
  let configuration: AgentConfiguration

  /// The other servers notice that their token has ended, and take the successor from their state.
  func replaceFirstToken(in regions: Set<String>) throws {
    guard let successor = SecureRandom.uuid() else { throw StartFailure(sentence: "cannot read random bytes") }
    // The own region comes last, because the requests to the others pass through it with the same token.
    for region in regions.subtracting([configuration.region]).sorted() + [configuration.region] {
      for first in try authority.possibleManagementSecrets(in: region) {
        try replace(first, by: successor, in: region)
      }
    }
  }

  private func replace(_ first: String, by successor: String, in region: String) throws {
    var client: APIClient = try configuration.localClient(token: first)
    client.region = region
    do throws(ClientError) {
      let accessor: String
      do throws(ClientError) { accessor = try client.get("/v1/acl/token/self").text("AccessorID") } catch {
        guard error.isPermissionDenied else { throw error }
        return
      }
      let body: JSONValue = [
        "Name": .string(JoinService.successorTokenName), "Type": "management", "Global": true,
        "SecretID": .string(successor),
      ]
      let made: JSONValue = try client.json(client.send("PUT", "/v1/acl/token", body: Array(body.text().utf8)))
      client.token = made.text("SecretID")
      try client.delete("/v1/acl/token/" + accessor, [])
    } catch {
      throw StartFailure(
        sentence: "the management token that follows from the secret is still valid in the region \(region.quoted), "
          + "and the CA is unchanged; run this command again\n\(error.text)")
    }
  }

  /// Returns the failure instead of throwing it, because a server that is to be excluded must not hold up the rotation.
  func replaceFirstGossipKey() throws -> StartFailure? {
    let first: [UInt8] = try authority.firstGossipKey()
    guard try ServerSecrets(configuration).gossipKeys.contains(first) else { return nil }
    guard let fresh = SecureRandom.bytes(32) else { throw StartFailure(sentence: "cannot read random bytes") }
    return try replaceGossipKeys([first], by: fresh).map {
      StartFailure(
        sentence: "the CA is replaced, but the gossip key that follows from the secret is still accepted; replace it "
          + "with `nomad operator keyring`\n\($0.text)")
    }
  }

  /// Leaves the servers with only the gossip key of a new secret, which is the one that new servers come with.
  func useGossipKey(of next: ClusterAuthority) throws {
    let key: [UInt8] = try next.firstGossipKey()
    guard let error = try replaceGossipKeys(ServerSecrets(configuration).gossipKeys.filter { $0 != key }, by: key)
    else { return }
    throw StartFailure(
      sentence: "the CA is replaced, but not the gossip key, so new servers cannot join yet. Switch off the servers "
        + "that are excluded, and run this command again with the same --secret-file\n\(error.text)")
  }

  private func replaceGossipKeys(_ former: [[UInt8]], by next: [UInt8]) throws -> ClientError? {
    // The agent on this host puts the successor into the file within three seconds.
    var client: APIClient = try configuration.localClient(token: "")
    _ = waitUntil(within: .seconds(15)) {
      client.token = directory.managementSecret ?? ""
      return (try? client.get("/v1/acl/token/self")) != nil
    }
    do throws(ClientError) {
      for (verb, key) in [("install", next), ("use", next)] + former.map({ ("remove", $0) }) {
        let body: JSONValue = ["Key": .string(Base64.encode(key.bytes))]
        _ = try client.send("PUT", "/v1/agent/keyring/" + verb, body: Array(body.text().utf8))
      }
      return nil
    } catch {
      return error
    }
  }
}
