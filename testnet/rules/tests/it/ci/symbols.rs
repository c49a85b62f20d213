//! The judge that looks for loops that are compiled twice.

use super::Sandbox;

#[test]
fn symbols_fail_if_a_loop_is_nowhere_or_compiled_again() {
    let Some(sandbox) = Sandbox::new("symbols", "grep") else { return };
    for (nm, message) in [
        ("", "no symbols in"),
        ("echo aether_mesh::renamed", "no engine has a symbol like aether_mesh::"),
        ("echo 'aether_crdt::replica::Replica<B>::after_input'", "cdn*.rlib compiles these loops"),
    ] {
        sandbox.stand_in("bin/nm", nm);
        sandbox.fails("apps/node/tests/symbols.sh", message);
    }
}
