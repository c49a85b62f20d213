//! Calls that take the most time for their gas.

use aether_evm::{Bytes, U256};
use alloy_primitives::hex;
use sha2::{Digest as _, Sha256};

/// Calls the address in the first word of its input, with the gas in the second and the rest as
/// input, until it has no gas.
pub(super) const REPEATER: &[u8] =
    &hex!("36 5f 5f 37 5b 5f 5f 6040 36 03 6040 5f35 602035 fa 50 6004 56");

const SECP256K1_X: [u8; 32] =
    hex!("79be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798");
const P256_GENERATOR: [u8; 64] = hex!(
    "6b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296"
    "4fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5"
);
const BLS_GENERATOR: [u8; 48] = hex!(
    "97f1d3a73197d7942695638c4fa9ac0fc3688c4f9774b905"
    "a14e3a3f171bac586c55e83ff97a1aeffb3af00adb22c6bb"
);

fn word(number: u64) -> [u8; 32] {
    U256::from(number).to_be_bytes()
}

/// Returns an input of the [`REPEATER`] for each slow precompile, with the precompile's name.
pub(super) fn inputs() -> Vec<(&'static str, Bytes)> {
    let large = [0x2f; 32];
    let mut versioned: [u8; 32] = Sha256::digest(BLS_GENERATOR).into();
    versioned[0] = 1;
    let opening = [&versioned[..], &large, &large, &BLS_GENERATOR, &BLS_GENERATOR].concat();
    let calls = [
        ("ecrecover", 1, 3000, [large, word(27), SECP256K1_X, large].concat()),
        (
            "modexp",
            5,
            100_000,
            [word(32), word(32), word(32), large, [0xff; 32], [0xfe; 32]].concat(),
        ),
        ("bn254 multiplication", 7, 6000, [word(1), word(2), large].concat()),
        ("point evaluation", 0x0a, 50_000, opening),
        ("map to G1", 0x10, 5500, [word(0), large].concat()),
        ("map to G2", 0x11, 23_800, [word(0), large, word(0), large].concat()),
        ("p256verify", 0x100, 6900, [&[large; 3].concat()[..], &P256_GENERATOR].concat()),
    ];
    let input = |(name, address, gas, input): (_, _, _, Vec<u8>)| {
        (name, [&word(address)[..], &word(gas), &input].concat().into())
    };
    calls.into_iter().map(input).collect()
}
