//! Removes the differences of case, diacritics and width from a word.

use std::{collections::BTreeMap, sync::LazyLock};

use unicode_normalization::{UnicodeNormalization as _, char::compose};

/// What Lucene folds to ASCII within a word, although Unicode does not decompose it.
const ASCII_FORMS: &str = "'=‘’ a=ᴀɐəɚᶏᶕⱥ aa=ꜳ ae=ᴁæᴂ ao=ꜵ au=ꜷ av=ꜹꜻ ay=ꜽ b=ʙᴃƀƃɓᵬᶀ c=ʗᴄƈȼɕↄꜿ d=ᴅᴆðđƌȡɖɗᵭᶁᶑꝺ db=ȸ dz=ʣʥ \
    e=ᴇⱻǝɇɘɛɜɝɞʚᴈᶒᶓᶔⱸ f=ꜰꟻƒᵮᶂꝼ g=ǥɢʛɠɡᵷᵹᶃꝿ h=ʜħɥɦʮʯⱨⱶ hv=ƕ i=ɪᵻꟾıɨᴉᵼᶖ j=ᴊȷɉɟʄʝ k=ᴋƙʞᶄⱪꝁꝃꝅ l=ʟᴌŀłƚȴɫɬɭᶅⱡꝇꝉꞁ ll=ỻ ls=ʪ lz=ʫ \
    m=ᴍꟽꟿɯɰɱᵯᶆ n=ɴᴎŉŋƞȵɲɳᵰᶇ o=ᴏᴐøɔɵᴖᴗᶗⱺꝋꝍ oe=ɶœᴔ oo=ꝏ ou=ᴕȣ p=ᴘƥᵱᵽᶈꝑꝓꝕꟼ q=ĸɋʠꝗꝙ qp=ȹ r=ʀʁᴙᴚɍɼɽɾɿᵲᵳᶉꝛꞃ s=ꜱꞅȿʂᵴᶊẜẝ ss=ß \
    t=ᴛŧƫƭȶʇʈᵵⱦ tc=ʨ th=þᵺꝧ ts=ʦ tz=ꜩ u=ᴜᵾʉᶙ ue=ᵫ v=ᴠʋʌᶌⱱⱴꝟ vy=ꝡ w=ᴡƿʍⱳ x=ᶍ y=ʏƴɏʎỿ z=ᴢƶȝȥɀʐʑᵶᶎⱬꝣ";

/// Maps each character to one, whatever its neighbours: `İ` to `i`, and a final `Σ` to `σ`.
pub(crate) fn lowercase(word: &str) -> String {
    if word.is_ascii() {
        return word.to_ascii_lowercase();
    }
    word.chars().filter_map(|c| c.to_lowercase().next()).collect()
}

/// A word in lower case without its diacritics, strokes and ligatures.
pub(crate) fn without_diacritics(word: String) -> String {
    static FORMS: LazyLock<BTreeMap<char, &str>> = LazyLock::new(|| {
        let entries = ASCII_FORMS.split(' ').filter_map(|entry| entry.split_once('='));
        entries.flat_map(|(form, letters)| letters.chars().map(move |c| (c, form))).collect()
    });
    if word.is_ascii() {
        return word;
    }
    let replace = |c: char| {
        let form = FORMS.get(&c);
        form.unwrap_or(&"").chars().chain(form.is_none().then_some(c))
    };
    // `ŀ` must not be decomposed, and `ǿ` must be.
    let decomposed = word.chars().flat_map(replace).nfkd().flat_map(replace);
    decomposed.filter(|c| !('\u{300}'..='\u{36f}').contains(c)).nfc().collect()
}

/// Narrows fullwidth ASCII, and widens halfwidth Katakana.
pub(crate) fn usual_width(word: &str) -> String {
    let mut folded = String::with_capacity(word.len());
    for c in word.chars() {
        if !matches!(c, '\u{ff01}'..='\u{ff5e}' | '\u{ff65}'..='\u{ff9f}') {
            folded.push(c);
            continue;
        }
        for c in c.nfkd() {
            // A halfwidth voicing mark is a character of its own.
            let voiced = folded.chars().next_back().and_then(|last| compose(last, c));
            if voiced.is_some() {
                folded.pop();
            }
            folded.push(voiced.unwrap_or(c));
        }
    }
    folded
}
