// The blocking file functions of the CLI and the ingress. Their errors are worded like Go's.
import Glibc
import SavedText

package struct SystemError: Error {
  /// The message, such as `open x: no such file or directory`.
  package var text: String
  /// Whether a file was refused for its size.
  package var isTooLarge = false

  package init(text: String) { self.text = text }

  fileprivate init(tooLarge name: String, bytesMax: Int) {
    text = "read \(name): it is larger than the limit of \(bytesMax >> 20) MiB; check that it is the right file"
    isTooLarge = true
  }
}

/// Returns the text of an error number, in lower case as Go writes it.
package func systemMessage(_ code: Int32) -> String {
  guard let text = unsafe strerror(code) else { return "errno \(code)" }
  let message = unsafe String(cString: text)
  return message.prefix(1).lowercased() + message.dropFirst()
}

/// The most that is read into memory of any file, unless the caller says otherwise.
package let fileBytesMax = 64 << 20
/// The most that is read of a file that people write: twice the size of the largest job.
package let textBytesMax = 16 << 20

/// Reads to the end. `name` is what errors call the source. A regular file that is too large is refused unread.
package func readAll(descriptor: Int32, name: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
  var status = stat()
  let size = unsafe fstat(descriptor, &status) == 0 && status.st_mode & S_IFMT == S_IFREG ? Int(status.st_size) : 0
  guard size <= bytesMax else { throw SystemError(tooLarge: name, bytesMax: bytesMax) }
  var bytes: [UInt8] = []
  bytes.reserveCapacity(size)
  var chunk = [UInt8](repeating: 0, count: 64 << 10)
  while true {
    let count = unsafe chunk.withUnsafeMutableBytes { unsafe read(descriptor, $0.baseAddress, $0.count) }
    if count < 0 {
      if errno == EINTR { continue }
      throw SystemError(text: "read \(name): \(systemMessage(errno))")
    }
    if count == 0 { return bytes }
    guard count <= bytesMax - bytes.count else { throw SystemError(tooLarge: name, bytesMax: bytesMax) }
    bytes.append(contentsOf: chunk[..<count])
  }
}

package func readFile(_ path: String, bytesMax: Int = fileBytesMax) throws(SystemError) -> [UInt8] {
  let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
  guard descriptor >= 0 else { throw SystemError(text: "open \(path): \(systemMessage(errno))") }
  defer { close(descriptor) }
  return try readAll(descriptor: descriptor, name: path, bytesMax: bytesMax)
}

/// `String(saved:)`, with an error that names the file.
package func savedText(_ bytes: [UInt8], of name: String) throws(SystemError) -> String {
  do { return try String(saved: bytes) } catch { throw SystemError(text: "read \(name): \(error.reason)") }
}

/// The password, token or key in a file, without a byte order mark and the white space around it.
package func readSecret(_ path: String) throws(SystemError) -> String {
  try savedText(readFile(path, bytesMax: 1 << 20), of: path).withoutPadding
}

package func fileExists(_ path: String) -> Bool { unsafe access(path, F_OK) == 0 }

/// Creates a file's missing parent directories with mode 0700. Errors surface when the file is written.
package func makeDirectories(above path: String) {
  for slash in path.indices.dropFirst() where path[slash] == "/" { _ = unsafe mkdir(String(path[..<slash]), 0o700) }
}

package func removeFile(_ path: String) throws(SystemError) {
  guard unsafe unlink(path) == 0 else { throw SystemError(text: "remove \(path): \(systemMessage(errno))") }
}

package func renameFile(_ path: String, to destination: String) throws(SystemError) {
  guard unsafe rename(path, destination) == 0 else {
    throw SystemError(text: "rename \(path) \(destination): \(systemMessage(errno))")
  }
}

/// Writes a temporary file next to the destination and renames it, so that the destination is never half written.
package func writeFile(_ path: String, _ bytes: [UInt8], mode: mode_t = 0o600) throws(SystemError) {
  let file = try NewFile(path, mode: mode)
  file.append(bytes)
  try file.commit()
}

/// A file that is written in chunks under a temporary name, and removed unless it is committed.
package final class NewFile {
  package let temporaryPath: String
  private let path: String
  private let descriptor: Int32
  private var failure: Int32?

  package init(_ path: String, mode: mode_t = 0o600) throws(SystemError) {
    let temporary = path + ".tmp"
    // An existing file would keep its owner and mode, so another user could prepare one to receive a key or a snapshot.
    unsafe unlink(temporary)
    let descriptor = unsafe open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
    guard descriptor >= 0 else { throw SystemError(text: "open \(temporary): \(systemMessage(errno))") }
    self.path = path
    self.temporaryPath = temporary
    self.descriptor = descriptor
  }

  deinit {
    close(descriptor)
    unsafe unlink(temporaryPath)
  }

  /// Appends the bytes. A write error is deferred until `synchronize`.
  package func append(_ bytes: [UInt8]) {
    if failure == nil, !Descriptor.writeAll(bytes, to: descriptor) { failure = errno }
  }

  package func synchronize() throws(SystemError) {
    guard failure == nil, fsync(descriptor) == 0 else {
      throw SystemError(text: "write \(temporaryPath): \(systemMessage(failure ?? errno))")
    }
  }

  /// Syncs the file and renames it to its final path.
  package func commit() throws(SystemError) {
    try synchronize()
    try renameFile(temporaryPath, to: path)
  }
}

/// Overwrites a file in place, preserving its owner, mode and links.
package func overwriteFile(_ path: String, _ bytes: [UInt8]) throws(SystemError) {
  let descriptor = unsafe open(path, O_WRONLY | O_CLOEXEC)
  guard descriptor >= 0 else { throw SystemError(text: "open \(path): \(systemMessage(errno))") }
  defer { close(descriptor) }
  // Detect a full disk before overwriting the old content.
  let code = bytes.isEmpty ? 0 : posix_fallocate(descriptor, 0, bytes.count)
  if code == ENOSPC || code == EDQUOT { throw SystemError(text: "write \(path): \(systemMessage(code))") }
  guard Descriptor.writeAll(bytes, to: descriptor), ftruncate(descriptor, bytes.count) == 0 else {
    throw SystemError(text: "write \(path): \(systemMessage(errno))")
  }
}

/// Returns the names in a directory, those of directories with a slash at the end; none if it cannot be read.
package func listDirectory(_ directory: String) -> [String] {
  guard let stream = unsafe opendir(directory) else { return [] }
  defer { unsafe closedir(stream) }
  var names: [String] = []
  while let entry = unsafe readdir(stream) {
    let isDirectory = unsafe entry.pointee.d_type == UInt8(DT_DIR)
    let name = unsafe withUnsafePointer(to: &entry.pointee.d_name) {
      unsafe $0.withMemoryRebound(to: CChar.self, capacity: 256) { unsafe String(cString: $0) }
    }
    if name != ".", name != ".." { names.append(isDirectory ? name + "/" : name) }
  }
  return names
}

/// Returns the paths of all files below a directory, relative to it.
package func listFiles(below directory: String, levels: Int = 32) -> [String] {
  guard levels > 0 else { return [] }
  return listDirectory(directory).flatMap { name in
    name.utf8.last == UInt8(ascii: "/")
      ? listFiles(below: directory + "/" + name.dropLast(), levels: levels - 1).map { name + $0 } : [name]
  }
}
