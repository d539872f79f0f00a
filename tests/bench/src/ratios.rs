//! Summaries of alternating rounds.

/// The median of ratios, with minimum and maximum.
pub fn median_and_range(mut ratios: Vec<f64>) -> String {
    ratios.sort_by(f64::total_cmp);
    let [min, median, max] = [0, ratios.len() / 2, ratios.len() - 1].map(|index| ratios[index]);
    format!("{median:.2} ({min:.2} to {max:.2})")
}
