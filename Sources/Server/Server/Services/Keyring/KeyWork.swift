import Base
import Crypto
import State
import Wire
import Workload

/// A batch of keys to generate and identities to sign on a worker thread.
public struct KeyWork: Sendable {
  enum Task {
    /// The caller is nil for the region's first key.
    case generate(KeyRotation, CallerID?)
    /// Signs workload identities. `checkedAt` is the log index at which the request was authorized; allocations created
    /// after it are rejected.
    case identities([IdentityRequest], checkedAt: UInt64, CallerID)
    /// Adds a new identity to the reply to an authenticated node.
    case nodeIdentity(Node, reply: NodeUpdateResponse, CallerID)
    case introduction(NodeIntroduction, CallerID)
  }

  /// The new keys, replies and failures, one for each task, to be handed back to the server.
  public struct Outcome: Sendable {
    enum Item {
      /// The log message for a new key.
      case key(RootKeyChange, CallerID?)
      case reply([UInt8], CallerID)
      case failure(String, CallerID?)
    }

    let items: [Item]
  }

  let tasks: [Task]
  /// Replies to clients whose allocations need their JWTs signed before they are sent.
  let deliveries: [UnsignedReply]
  let signer: IdentitySigner
  let region: String
  let seed: UInt64
  let makeSigningKey: @Sendable () -> RSAKey?

  /// Does the tasks in order on the calling thread. Failures are part of the outcome.
  public func carryOut() -> Outcome {
    var random = RandomSource(seed: seed)
    let replies = zip(UnsignedReply.replies(to: deliveries, signer), deliveries).map {
      Outcome.Item.reply($0, $1.caller)
    }
    return Outcome(items: tasks.map { carryOut($0, &random) } + replies)
  }

  private func carryOut(_ task: Task, _ random: inout RandomSource) -> Outcome.Item {
    switch task {
    case .generate(let rotation, let caller):
      do { return .key(try RootKey(makeSigningKey: makeSigningKey).message(rotation, at: signer.now), caller) } catch {
        return .failure(error.text, caller)
      }
    case .identities(let request, let index, let caller):
      do { return .reply(try signer.answer(request, checkedAt: index, using: &random).packed, caller) } catch {
        return .failure(RequestError(error).text, caller)
      }
    case .introduction(let wanted, let caller):
      do {
        return .reply(
          EncodedFields("JWT", try signer.token(for: wanted, region: region, using: &random)).packed, caller)
      } catch {
        return .failure(RequestError(error).text, caller)
      }
    case .nodeIdentity(let node, var response, let caller):
      // The heartbeat succeeds even if its token cannot be renewed.
      response.signedIdentity = (try? signer.identity(of: node, region: region, using: &random)) ?? ""
      return .reply(response.packed, caller)
    }
  }
}
