import Base
import Glibc

/// The volumes that Compose has made on this machine.
extension LocalEngine {
  /// Nil if the engine does not answer. A volume that only the engine can look into counts as having data.
  func hasData(inVolume name: String) throws -> Bool? {
    let list = try call.capture([program, "volume", "ls", "-q"], isQuiet: true)
    guard list.code == 0 else { return nil }
    guard try list.lines.contains(name) else { return false }
    let words = [program, "volume", "inspect", "--format", "{{.Driver}} {{len .Options}} {{.Mountpoint}}", name]
    let answer = try call.capture(words, isQuiet: true).lines.last ?? ""
    // The folder of any other kind is empty while no container uses it.
    let plain = "local 0 "
    let folder = String(answer.dropFirst(plain.count))
    guard answer.hasPrefix(plain), unsafe access(folder, R_OK) == 0 else { return true }
    return !listDirectory(folder).isEmpty
  }

  /// The files of a running database would be copied at different instants.
  func requireUnused(volume name: String) throws {
    let run = try call.capture([program, "ps", "-q", "--filter", "volume=" + name], isQuiet: true)
    guard run.code != 0 || run.output.count > 0 else { return }
    throw ClientError(text: "a container may be writing to \(name); stop it first, as with '\(program) compose stop'")
  }

  /// A tar archive of the volume, as the folder at this path. The engine reads it through a container of an empty image
  /// that never starts, so this needs neither a registry nor root.
  func archive(ofVolume name: String, at folder: String) throws -> Spool {
    let script = """
      head -c 1024 /dev/zero | "$0" import - "$1" >/dev/null || exit
      container=$("$0" create -v "$2:$3:ro" "$1" none) && "$0" cp "$container:$3" -
      code=$?
      [ -z "$container" ] || "$0" rm "$container" >/dev/null
      "$0" rmi "$1" >/dev/null
      exit $code
      """
    let tag = Self.privatePrefix + "copy:" + randomBytes(8).hexadecimal
    let run = try call.capture(["sh", "-c", script, program, tag, name, folder])
    try ChildProgram.requireNoInterruption()
    guard run.code == 0 else {
      throw ClientError(text: "\(program) cannot read the volume \(name); if the disk is full, set TMPDIR")
    }
    return run.output
  }
}
