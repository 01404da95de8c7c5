import Base
import Flags
import HTTP

/// `nomad volume backup ls` and `cat`.
enum SnapshotFiles {
  static func list(_ changes: VolumeChanges) throws -> Int32 {
    let lines = try read("list-files", changes).split(separator: UInt8(ascii: "\n"))
    let nodes = try lines.map { try JSONValue(parsing: Array($0)) }.filter { $0["path"] != nil }
    guard !nodes.isEmpty else { throw ClientError(text: "the snapshot has no such path; list its parent") }
    let rows = nodes.map { node -> [String] in
      let isDirectory = node.text("type") == "dir"
      let path = String(node.text("path").trimmingPrefix("/data")) + (isDirectory ? "/" : "")
      let size = isDirectory ? "-" : binarySize(UInt64(clamping: node.integer("size")))
      return [size, node.timestamp("mtime")?.text ?? "", path.withoutControls()]
    }
    changes.call.console.print(table([["Size", "Modified", "Path"]] + rows))
    return 0
  }

  static func print(_ changes: VolumeChanges) throws -> Int32 {
    changes.call.console.writeRaw(try read("read-file", changes))
    return 0
  }

  private static func read(_ action: String, _ changes: VolumeChanges) throws -> [UInt8] {
    let call = changes.call
    let volume = try changes.find(call.arguments[0]).volume
    let body: RequestBody<VolumeChangeField> = [
      .action: .string(action), .volumeID: .string(volume.id), .snapshot: .string(call.flags.string(.snapshot)),
      .path: .string(call.arguments.dropFirst().first ?? ""),
    ]
    let client = changes.client(in: volume.namespace)
    return try Base64.decode(client.json(client.put("/v1/volumes/changes", [], body)).text("Data"))
  }
}
