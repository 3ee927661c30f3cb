//! Splits the shell commands that the manual and the help texts show.

/// Splits text into simple commands and their words, as a shell would. A redirection becomes a separate command of its
/// operator and its file.
pub fn commands(text: &str) -> Vec<Vec<String>> {
    let mut all = Vec::new();
    let mut words: Vec<String> = Vec::new();
    let mut word: Option<String> = None;
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' if letters.next_if_eq(&'\n').is_some() => {}
            '\\' => word.get_or_insert_default().extend(letters.next()),
            '\'' => word.get_or_insert_default().extend(letters.by_ref().take_while(|letter| *letter != '\'')),
            '"' => {
                let word = word.get_or_insert_default();
                while let Some(letter) = letters.next().filter(|letter| *letter != '"') {
                    // Within double quotes, a backslash escapes only these characters.
                    let escaped = (letter == '\\').then(|| letters.next_if(|next| "\"\\$`".contains(*next))).flatten();
                    word.push(escaped.unwrap_or(letter));
                }
            }
            '#' if word.is_none() => while letters.next_if(|letter| *letter != '\n').is_some() {},
            letter if letter.is_whitespace() || "|;&<>".contains(letter) => {
                words.extend(word.take());
                if letter == '\n' || !letter.is_whitespace() {
                    all.push(std::mem::take(&mut words));
                }
                if matches!(letter, '<' | '>') {
                    words.push(letter.to_string());
                }
            }
            letter => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    all.push(words);
    all.retain(|words| !words.is_empty());
    all
}
