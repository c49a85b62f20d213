//! Stands in for `libfuzzer-sys` in `fuzz.sh --check`, which so needs no C++ compiler.

/// Declares the function that libFuzzer would call.
#[macro_export]
macro_rules! fuzz_target {
    (|$input:ident: $type:ty| $body:expr) => {
        pub fn run($input: $type) {
            $body
        }
    };
}
