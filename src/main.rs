//! The `mqbridge` program.

/// A message is allocated on one thread, stored on another and freed on a third. That causes lock contention in the C
/// library's allocator, especially musl's (docs/development/benchmarks.md, "The allocator").
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    mqbridge::main()
}
