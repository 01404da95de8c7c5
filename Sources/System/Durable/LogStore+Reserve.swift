import CLMDB

#if canImport(Glibc)
  import Glibc
#elseif canImport(Musl)
  import Musl
#endif

extension LogStore {
  private static let reserveBytes = 64 << 20

  /// Keeps blocks for the log beyond the end of its file, so that it can still grow when others have filled the disk.
  /// A spare file would not do, because the writer would take its space as soon as that was freed.
  ///
  /// Call it every few seconds; it blocks. It does nothing on a disk that is tight already, or that cannot do this.
  public func renewReserve() {
    let path = directory + "/" + DatabaseFile.name
    var status = stat()
    guard unsafe stat(path, &status) == 0,
      Int(status.st_blocks) * 512 - Int(status.st_size) < Self.reserveBytes / 4 * 3,
      Files.freeBytes(path) ?? 0 > 2 * Self.reserveBytes, let descriptor = try? Files.openForWriting(path)
    else { return }
    clmdb_allocate_ahead(descriptor, 0, Int(status.st_size) + Self.reserveBytes)
    close(descriptor)
  }
}
