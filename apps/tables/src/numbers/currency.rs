//! The names of currencies.
//!
//! `€` is `EUR`, but `$` isn't `USD`, since many countries use it.

/// The codes of ISO 4217, with some that were in use until lately.
const CODES: &str = "\
    AED AFN ALL AMD ANG AOA ARS AUD AWG AZN BAM BBD BDT BGN BHD BIF BMD BND BOB BRL BSD BTN BWP \
    BYN BZD CAD CDF CHF CLP CNY COP CRC CUP CVE CZK DJF DKK DOP DZD EGP ERN ETB EUR FJD FKP GBP \
    GEL GHS GIP GMD GNF GTQ GYD HKD HNL HRK HTG HUF IDR ILS INR IQD IRR ISK JMD JOD JPY KES KGS \
    KHR KMF KPW KRW KWD KYD KZT LAK LBP LKR LRD LSL LYD MAD MDL MGA MKD MMK MNT MOP MRU MUR MVR \
    MWK MXN MYR MZN NAD NGN NIO NOK NPR NZD OMR PAB PEN PGK PHP PKR PLN PYG QAR RON RSD RUB RWF \
    SAR SBD SCR SDG SEK SGD SHP SLE SOS SRD SSP STN SVC SYP SZL THB TJS TMT TND TOP TRY TTD TWD \
    TZS UAH UGX USD UYU UZS VES VND VUV WST XAF XCD XCG XOF XPF YER ZAR ZMW ZWG";

/// Returns the currency that a symbol or a code stands for. A symbol of many countries, such as
/// `$`, is a currency of its own.
pub(super) fn named(name: &str) -> Option<&'static str> {
    Some(match name {
        "$" => "$",
        "¥" | "￥" => "¥",
        "kr" | "kr." => "kr",
        "lei" => "lei",
        "€" => "EUR",
        "£" => "GBP",
        "US$" => "USD",
        "A$" | "AU$" => "AUD",
        "C$" | "CA$" => "CAD",
        "HK$" => "HKD",
        "MX$" => "MXN",
        "NZ$" => "NZD",
        "R$" => "BRL",
        "S$" => "SGD",
        "Fr." => "CHF",
        "Ft" => "HUF",
        "Kč" => "CZK",
        "zł" => "PLN",
        "лв." => "BGN",
        "₽" | "руб." => "RUB",
        "₴" | "грн" => "UAH",
        "₹" => "INR",
        "₩" => "KRW",
        "₺" => "TRY",
        "₪" => "ILS",
        "₫" => "VND",
        "₦" => "NGN",
        "₱" => "PHP",
        "฿" => "THB",
        _ if name.len() == 3 && name.bytes().all(|byte| byte.is_ascii_uppercase()) => {
            return CODES.split(' ').find(|code| *code == name);
        }
        _ => return None,
    })
}
