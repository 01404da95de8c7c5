// The package manager builds either one target or all. This one has no code and depends on `nomadd` and `nomad`, so
// `swift build --target Product` builds the two side by side, and none of the tools.
