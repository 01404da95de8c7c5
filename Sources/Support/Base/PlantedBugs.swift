/// Deliberate bugs show that the simulator's checkers can fail (docs/internals/testing.md).
public enum PlantedBugs {
  /// True in a debug build, and with `NOMADD_PLANTED_BUGS=1` in the environment of the build. In a release it is a
  /// constant false. Every planted bug depends on it, so the optimiser removes their branches.
  @inlinable public static var areCompiledIn: Bool {
    #if PLANTED_BUGS
      true
    #else
      false
    #endif
  }
}
