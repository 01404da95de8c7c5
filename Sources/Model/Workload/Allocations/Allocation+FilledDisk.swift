extension Allocation {
  /// The detail of the task event with which a client stops an allocation that fills its disk.
  public static let filledDiskDetail = "filled_disk"

  /// Whether its client has stopped it for that. It decodes the tasks' events.
  public var hasFilledDisk: Bool {
    clientStatus == .failed
      && taskStates().values.contains { $0.decodedEvents().contains { $0.details[Self.filledDiskDetail] != nil } }
  }
}
