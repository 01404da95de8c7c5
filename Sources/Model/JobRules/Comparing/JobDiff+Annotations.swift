import JSON

extension JobDiff {
  /// Annotates the changes with their effect on running allocations. `updates` is `DesiredTGUpdates` of the scheduler's
  /// dry run: for each group, how many allocations are placed, stopped and so on.
  public mutating func annotate(with updates: JSONObject) {
    for index in groups.indices { groups[index].annotate(with: updates[groups[index].name]?.object ?? JSONObject()) }
  }
}

extension JobDiff.Group {
  private static let labels = [
    ("Canary", "canary"), ("DestructiveUpdate", "create/destroy update"), ("Ignore", "ignore"),
    ("InPlaceUpdate", "in-place update"), ("Migrate", "migrate"), ("Place", "create"), ("Stop", "destroy"),
  ]

  fileprivate mutating func annotate(with counts: JSONObject) {
    updates = Self.labels.compactMap { name, label in
      counts[name]?.integer.flatMap { $0 > 0 ? .init(label: label, count: $0) : nil }
    }
    if let index = fields.firstIndex(where: { $0.name == "Count" }) {
      let isGrowing = Int64(fields[index].new) ?? 0 > Int64(fields[index].old) ?? 0
      fields[index].annotations = [isGrowing ? "forces create" : "forces destroy"]
    }
    for index in tasks.indices where tasks[index].change != .none {
      // Canaries are new allocations, also when only a service has changed.
      let needsCanary = counts["Canary"]?.integer ?? 0 > 0 && tasks[index].objects.contains { $0.name == "Service" }
      let isInPlace = tasks[index].isChangedInPlace && !needsCanary
      let text =
        switch change {
        case .added: "forces create"
        case .deleted: "forces destroy"
        case .none, .edited: isInPlace ? "forces in-place update" : "forces create/destroy update"
        }
      tasks[index].annotations = [text]
    }
  }
}

extension JobDiff.Task {
  /// All changes can be applied in place.
  fileprivate var isChangedInPlace: Bool {
    change == .edited && fields.allSatisfy { $0.name == "KillTimeout" }
      && objects.allSatisfy { ["Service", "Constraint", "Affinity"].contains($0.name) }
  }
}
