#!/usr/bin/env bash
# Tests the comparisons on tiny crates: items may move to another crate, but not change there.
# With --quick it tests only the listing.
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
    #[non_exhaustive] pub enum Kind { Other }
}
RUST

# crate FOLDER NAME [OPTION...]: describes the crate whose source is on standard input.
crate() {
    local options=(--edition 2024 --crate-type lib --out-dir "$1" -L "$1" "${@:3}" "$1/$2.rs")
    mkdir -p "$1"
    cat >"$1/$2.rs"
    rustc --emit metadata --cap-lints allow "${options[@]}" &&
        "$compat/api/rustdoc" "${options[@]}"
}

# move FOLDER SED-SCRIPT: puts the edited items two crates away.
move() {
    sed "$2" items.rs | crate "$1" inner &&
        crate "$1" middle --extern inner <<<'pub use inner::*;' &&
        crate "$1" outer --extern middle \
            <<<'pub use middle::Client; pub mod api { pub use middle::api::*; }'
}

crate released outer <items.rs
move moved 's/#\[non_exhaustive\]\( pub struct.*\) }/\1, #[doc(hidden)] pub _non_exhaustive: () }/'
listing released outer >released.txt

# is_reported SED-SCRIPT: whether an edit takes a line from the listing.
is_reported() {
    sed "$1" items.rs | crate edited outer || fail "this edit doesn't compile: $1"
    listing edited outer >edited.txt || fail "no listing after this edit: $1"
    lost_lines released.txt edited.txt >lost.log
    [[ -s lost.log ]]
}

listing moved outer >moved.txt
[[ -z $(lost_lines released.txt moved.txt) ]] || fail "the listing reports items that have moved"
! is_reported 's/name: u8/&, pub more: u8/; s/fn read(&self);/& fn more(\&self) {}/
    s/Client(u8)/Client(u16, u8)/; s/pub fn status/pub fn more() {} pub const fn status/
    s/Other/New = 1, Other = 0/' ||
    fail "the listing reports compatible changes"
for edit in '/fn status/d' '/derive/d' 's/peers: u8/&, pub more: u8/' 's/peers: u8/&, more: u8/' \
    's/Reader/&, Writer/' 's/Client(u8)/Client(*const u8)/' 's/name: u8/name: u16/' \
    's/fn read(&self);/& fn more(\&self);/' 's/status(&self/&, _: u8/' 's/trait Source/&: Send/' \
    's/pub enum Role/#[non_exhaustive] &/' 's/pub fn status/pub(crate) fn status/' \
    's/Other/New, &/'; do
    is_reported "$edit" || fail "the listing misses this edit: $edit"
done
echo "the listing follows items into other crates"
[[ ${1-} != --quick ]] || exit 0

need_checker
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
