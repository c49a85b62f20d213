//! Amounts and addresses, as people type and read them.

use alloy_primitives::{Address, U256};

/// Parses an amount such as `1000`, `0.5ether` or `2 gwei` into wei. `unit` applies if it has none.
///
/// # Errors
/// The text is no amount, is finer than one wei, or is too large.
pub fn parse_amount(text: &str, unit: &str) -> Result<U256, String> {
    let invalid =
        || format!("invalid amount {text:?}: expected one such as 1000, 0.5ether or 2gwei");
    let lower = text.trim().to_ascii_lowercase();
    let (number, named) = lower.split_at(lower.find(char::is_alphabetic).unwrap_or(lower.len()));
    let decimals = match if named.is_empty() { unit } else { named } {
        "wei" => 0,
        "gwei" => 9,
        "eth" | "ether" => 18,
        _ => return Err(invalid()),
    };
    let (whole, fraction) = number.trim().split_once('.').unwrap_or((number.trim(), ""));
    let fraction = fraction.trim_end_matches('0');
    let digits = format!("{whole}{fraction:0<decimals$}");
    if whole.is_empty() || fraction.len() > decimals || !digits.bytes().all(|c| c.is_ascii_digit())
    {
        return Err(invalid());
    }
    U256::from_str_radix(&digits, 10).map_err(|_| invalid())
}

/// Formats wei in ether, or in gwei below a thousandth of one.
pub fn format_amount(wei: U256) -> String {
    let is_small = wei < U256::from(10_u64.pow(15)) && !wei.is_zero();
    let (decimals, unit) = if is_small { (9, "gwei") } else { (18, "ether") };
    let digits = format!("{:0>width$}", wei.to_string(), width = decimals + 1);
    let (whole, fraction) = digits.split_at(digits.len() - decimals);
    let number = format!("{whole}.{fraction}");
    format!("{} {unit}", number.trim_end_matches('0').trim_end_matches('.'))
}

/// Parses an address. One in mixed case must have the checksum of EIP-55.
///
/// # Errors
/// The text is no address, or has a typo.
pub fn parse_address(text: &str) -> Result<Address, String> {
    let invalid = |_| format!("invalid address {text:?}: expected 0x and 40 hexadecimal digits");
    let address: Address = text.trim().parse().map_err(invalid)?;
    let digits = &text.trim()[text.trim().len() - 40..];
    let is_mixed = digits != digits.to_lowercase() && digits != digits.to_uppercase();
    if is_mixed && address.to_checksum(None)[2..] != *digits {
        return Err(format!("invalid address {text:?}: its checksum is wrong, so look for a typo"));
    }
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_exact_or_refused() {
        for (typed, shown) in [
            ("1000", "1000 ether"),
            ("0.50 ETH", "0.5 ether"),
            ("1wei", "0.000000001 gwei"),
            ("0", "0 ether"),
        ] {
            assert_eq!(parse_amount(typed, "ether").map(format_amount).as_deref(), Ok(shown));
        }
        for typed in ["", "-1", "1,5", "0.1wei", "1e18", "1.2.3", "ether", &"9".repeat(80)] {
            assert!(parse_amount(typed, "ether").is_err(), "{typed}");
        }
    }

    #[test]
    fn a_typo_in_a_checksummed_address_is_found() {
        let good = Address::repeat_byte(0xa3).to_string();
        assert!(parse_address(&good).is_ok() && parse_address(&good.to_lowercase()).is_ok());
        assert!(parse_address(&good.replacen('3', "4", 1)).unwrap_err().contains("checksum"));
    }
}
