// Like `Product`, this target has no code. It adds `nomad-bench`, which is then compiled while the last modules of the
// agent leave a core idle.
