#!/usr/bin/env bash
# Tests the comparison on tiny crates: items may move to another crate, but not change there.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/../common.sh"
# shellcheck source=compare.sh
source "$compat/api/compare.sh"
cd "$scratch"

cat >items.rs <<'RUST'
mod private {
    #[derive(Clone)]
    pub struct Client(u8);
    impl Client {
        pub fn status(&self) {}
    }
}
pub use private::Client;
pub mod api {
    pub struct Status { pub peers: u8 }
    pub enum Role { Reader }
    pub trait Source { fn read(&self); }
    #[non_exhaustive] pub struct Open { pub name: u8 }
}
RUST

# crate FOLDER NAME [OPTION...]: describes the crate whose source is on standard input.
crate() {
    local options=(--edition 2024 --crate-type lib --out-dir "$1" -L "$1" "${@:3}" "$1/$2.rs")
    mkdir -p "$1"
    cat >"$1/$2.rs"
    rustc --emit metadata --cap-lints allow "${options[@]}"
    "$compat/api/rustdoc" "${options[@]}"
}

# move FOLDER SED-SCRIPT: puts the edited items two crates away.
move() {
    sed "$2" items.rs | crate "$1" inner
    crate "$1" middle --extern inner <<<'pub use inner::*;'
    crate "$1" outer --extern middle <<<'pub use middle::Client; pub mod api { pub use middle::api::*; }'
}

crate released outer <items.rs
move moved 's/#\[non_exhaustive\]\(.*\) }/\1, #[doc(hidden)] pub _non_exhaustive: () }/'
compare released moved outer >moved.log 2>&1 || fail "items that have only moved are reported"

move changed '/fn status/d; /derive/d; s/peers: u8/&, pub more: u8/; s/Reader/&, Writer/
    s/Client(u8)/Client(*const u8)/; s/fn read(&self);/& fn more();/'
for old in released moved; do
    if compare "$old" changed outer >changed.log 2>&1; then fail "changes of moved items pass"; fi
    for lint in inherent_method_missing constructible_struct_adds_field enum_variant_added \
        derive_trait_impl_removed auto_trait_impl_removed trait_method_added; do
        grep -q "failure $lint:" changed.log || fail "$lint isn't reported, compared with $old"
    done
done
echo "the comparison follows items into other crates"
