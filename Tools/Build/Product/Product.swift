// The package manager builds either one target or all. This one has no code and depends on the programs, so
// `swift build --target Product` builds them side by side, and none of the tools.
