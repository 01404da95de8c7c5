import Base
import Configuration
import Daemon
import Flags
import Glibc
import Joining
import Reactor
import Server

/// `nomadd join-token --revoke`: has the CLI write the variable that makes the leader refuse a token for a group.
func revokeToken(_ argument: String, of authority: ClusterAuthority, _ flags: Flags) throws {
  var name = argument.lowercased()
  if name.count != 16 || !name.allSatisfy(\.isHexDigit) {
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
    "A group's token with the ID \(name) admits no more hosts. Those that have joined stay in the cluster.")
}
