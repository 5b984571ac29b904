//! Feature files: as much of Gherkin as the suite uses.

/// The scenarios of a file. Outlines have become one for each example.
#[derive(Debug)]
pub(super) struct Feature {
    pub(super) scenarios: Vec<Scenario>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Scenario {
    pub(super) name: String,
    pub(super) steps: Vec<Step>,
}

/// A step, without the word that it begins with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) text: String,
    /// The step's line in its file, from 1.
    pub(super) line: usize,
    /// What is between the lines with three quotes.
    pub(super) document: Option<String>,
    pub(super) table: Vec<Vec<String>>,
}

const BACKGROUND: &str = "Background:";

const STEP_WORDS: [&str; 5] = ["Given ", "When ", "Then ", "And ", "But "];

impl Feature {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut scenarios = Vec::new();
        // Steps that every scenario begins with.
        let mut background = Vec::new();
        let mut current: Option<(Scenario, Vec<Vec<String>>)> = None;
        let mut in_examples = false;
        let mut lines = text.lines().enumerate();
        while let Some((number, line)) = lines.next() {
            let trimmed = line.trim();
            if trimmed.is_empty() || trimmed.starts_with(['#', '@']) || trimmed.starts_with("Feature:") {
                continue;
            }
            let unexpected = || format!("line {}: unexpected {trimmed}", number + 1);
            let words = ["Scenario Outline:", "Scenario:", BACKGROUND];
            if let Some(name) = words.iter().find_map(|word| trimmed.strip_prefix(word)) {
                match current.take() {
                    Some((scenario, _)) if scenario.name == BACKGROUND => background = scenario.steps,
                    scenario => finish(scenario, &mut scenarios),
                }
                let name = if trimmed == BACKGROUND { BACKGROUND } else { name.trim() };
                current = Some((Scenario { name: name.to_owned(), steps: background.clone() }, Vec::new()));
                in_examples = false;
                continue;
            }
            // What comes before the first scenario describes the feature.
            let Some((scenario, examples)) = &mut current else { continue };
            if trimmed.starts_with("Examples:") {
                // An outline can have several tables, each with a header.
                in_examples = true;
                if !examples.is_empty() {
                    finish(Some((scenario.clone(), std::mem::take(examples))), &mut scenarios);
                }
            } else if trimmed.starts_with('|') {
                let table = match scenario.steps.last_mut() {
                    _ if in_examples => examples,
                    Some(step) => &mut step.table,
                    None => return Err(unexpected()),
                };
                table.push(cells(trimmed));
            } else if trimmed == "\"\"\"" {
                let indent = line.len() - line.trim_start().len();
                let mut document = Vec::new();
                for (_, line) in lines.by_ref() {
                    if line.trim() == "\"\"\"" {
                        break;
                    }
                    let space = line.len() - line.trim_start().len();
                    document.push(&line[space.min(indent)..]);
                }
                let step = scenario.steps.last_mut().ok_or_else(unexpected)?;
                step.document = Some(document.join("\n"));
            } else if let Some(text) = STEP_WORDS.iter().find_map(|word| trimmed.strip_prefix(word)) {
                scenario.steps.push(Step {
                    text: text.trim().to_owned(),
                    line: number + 1,
                    ..Step::default()
                });
            } else {
                return Err(unexpected());
            }
        }
        finish(current, &mut scenarios);
        Ok(Self { scenarios })
    }
}

/// Adds a scenario, once for each of its examples.
fn finish(scenario: Option<(Scenario, Vec<Vec<String>>)>, scenarios: &mut Vec<Scenario>) {
    let Some((scenario, examples)) = scenario else { return };
    let Some((names, rows)) = examples.split_first() else {
        scenarios.push(scenario);
        return;
    };
    for (number, row) in rows.iter().enumerate() {
        let fill = |text: &str| {
            names
                .iter()
                .zip(row)
                .fold(text.to_owned(), |text, (name, value)| text.replace(&format!("<{name}>"), value))
        };
        let steps = scenario.steps.iter().map(|step| Step {
            text: fill(&step.text),
            line: step.line,
            document: step.document.as_deref().map(fill),
            table: step.table.iter().map(|row| row.iter().map(|cell| fill(cell)).collect()).collect(),
        });
        scenarios
            .push(Scenario { name: format!("{} #{}", scenario.name, number + 1), steps: steps.collect() });
    }
}

/// The cells of a table's row. A bar in a cell has a backslash before it.
fn cells(line: &str) -> Vec<String> {
    let (mut found, mut cell) = (Vec::new(), String::new());
    let mut characters = line.chars().skip(1);
    while let Some(character) = characters.next() {
        match character {
            '|' => found.push(std::mem::take(&mut cell).trim().to_owned()),
            '\\' => match characters.next() {
                Some('n') => cell.push('\n'),
                Some(escaped @ ('|' | '\\')) => cell.push(escaped),
                other => {
                    cell.push('\\');
                    cell.extend(other);
                }
            },
            _ => cell.push(character),
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outline_becomes_scenarios() {
        let text = r#"
Feature: words that mean nothing here

  Background:
    Given an empty graph

  # A remark.
  Scenario Outline: add <a>
    And parameters are:
      | b | 1 |
    When executing query:
      """
      RETURN <a>
        + 1
      """
    Then the result should be:
      | <a> \| 1 |

    Examples:
      | a |
      | 1 |
      | 2 |
"#;
        let feature = Feature::parse(text).unwrap();
        assert_eq!(feature.scenarios.len(), 2);
        let second = &feature.scenarios[1];
        assert_eq!(second.name, "add <a> #2");
        assert_eq!(second.steps[0].text, "an empty graph");
        assert_eq!(second.steps[1].table, [["b", "1"]]);
        assert_eq!(second.steps[2].document.as_deref(), Some("RETURN 2\n  + 1"));
        assert_eq!(second.steps[3].table, [["2 | 1"]]);
    }

    #[test]
    fn an_invalid_feature_file_is_refused() {
        assert!(Feature::parse("Scenario: a\n  Whenever").is_err());
        assert!(Feature::parse("Scenario: a\n  | a |").is_err());
    }
}
