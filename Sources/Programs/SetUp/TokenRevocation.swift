import Base
import Configuration
import Crypto
import Daemon
import Flags
import Glibc
import Joining
import Reactor
import Server

/// `nomadd join-token --revoke`: has the CLI write the variable that makes the leader refuse a token for a group.
func revokeToken(_ argument: String, of authority: ClusterAuthority, _ flags: Flags) throws {
  var name = String(argument.lowercased().prefix(16))
  if argument.allSatisfy(\.isHexDigit) {
    guard argument.lowercased() == revocationID(of: name) else {
      throw StartFailure(sentence: "no token has the ID \(argument); check it for a typo, or give the whole token")
    }
  } else {
    let token = try JoinToken(argument: argument)
    guard token.terms.isForGroup else {
      throw StartFailure(sentence: "only a token made with --group can be revoked; `nomadd rotate-ca` ends all tokens")
    }
    guard try authority.hasIssued(token) else {
      throw StartFailure(sentence: "the token was changed, or is of another region or CA; revoke it where it was made")
    }
    name = token.terms.name
  }
  for (name, value) in try commandEnvironment(flags) { unsafe setenv(name, value, 1) }
  var path = [CChar](repeating: 0, count: Int(PATH_MAX))
  let count = max(0, unsafe readlink("/proc/self/exe", &path, Int(PATH_MAX)))
  let sibling =
    String(decoding: path.prefix(count).map(UInt8.init(bitPattern:)), as: UTF8.self).parentDirectory + "/nomad"
  let call = ProgramCall([
    unsafe access(sibling, X_OK) == 0 ? sibling : "nomad", "var", "put", "-force", "-namespace=default",
    "-region=" + authority.region, JoinService.revocationPath(ofToken: name), "revoked=true",
  ])
  guard call.isSuccess else {
    throw StartFailure(sentence: "the token may still be valid; repeat this command\n\(call.errors.trimmed())")
  }
  try printResult(
    "The token \(revocationID(of: name)) admits no more hosts. Those that have joined stay in the cluster.")
}

/// A token's name with four check digits. No list of tokens exists that could reveal a typo.
func revocationID(of name: String) -> String {
  name + (Digest.sha256.of(Array(name.utf8)) ?? []).prefix(2).hexadecimal
}
