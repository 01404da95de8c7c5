import CSystem

extension HostSystem {
  /// From now on, large buffers go back to the system when they are freed, instead of staying with their thread.
  public static func returnLargeBlocks() { csystem_return_large_blocks() }

  /// Returns the free pages inside the heaps to the system. Other threads cannot allocate meanwhile.
  public static func returnFreePages() { csystem_return_free_pages() }
}
