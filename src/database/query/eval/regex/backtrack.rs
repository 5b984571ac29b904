//! The backtracking interpreter. Every instruction and every character examined counts as a step.

use regex_syntax::hir::ClassUnicode;

use super::{
    argument_error,
    ast::{Assertion, Atomic, Case, Quantifier, Terminators},
    classes::{self, LETTER_OR_DIGIT, NONSPACING_MARK, contains},
    meter::Meter,
    program::{Instruction, Program},
};
use crate::Error;

/// Steps that any match may take.
const STEPS_MAX: u64 = 10_000_000;

/// Further steps for each byte of text, so that a few linear passes always fit.
const STEPS_PER_BYTE: u64 = 100;

/// Memory for choice points and the undo log.
const STACK_BYTES_MAX: usize = 8 << 20;

/// The value of a register that was never written. No text has this position.
const UNSET: usize = usize::MAX;

pub(super) fn matches(program: &Program, text: &str, meter: &mut Meter<'_>) -> Result<bool, Error> {
    let registers = vec![UNSET; program.registers];
    let mut machine = Machine { program, text, meter, registers, choices: Vec::new(), undo: Vec::new() };
    Ok(machine.run(Thread { address: 0, position: 0 })?.is_some())
}

struct Machine<'a, 'm> {
    program: &'a Program,
    text: &'a str,
    meter: &'a mut Meter<'m>,
    registers: Vec<usize>,
    choices: Vec<Choice>,
    /// Registers and their earlier values.
    undo: Vec<(usize, usize)>,
}

#[derive(Clone, Copy)]
struct Thread {
    address: usize,
    /// A byte offset in the text.
    position: usize,
}

/// Where to resume after a failure: at the thread's position, then at each earlier one down to `position_min`.
struct Choice {
    thread: Thread,
    position_min: usize,
    undo_length: usize,
}

impl Machine<'_, '_> {
    /// The position at which the thread first reaches `Accept`. Recurses only as deep as the pattern nests.
    fn run(&mut self, mut thread: Thread) -> Result<Option<usize>, Error> {
        // This choice point is never resumed: it records the registers to restore if all others fail.
        self.push(thread, thread.position);
        let base = self.choices.len() - 1;
        while !matches!(self.program.instructions[thread.address], Instruction::Accept) {
            self.charge_instruction()?;
            let Some(next) = self.execute(thread)?.or_else(|| self.backtrack(base)) else { return Ok(None) };
            thread = next;
        }
        self.choices.truncate(base);
        Ok(Some(thread.position))
    }

    fn charge_instruction(&mut self) -> Result<(), Error> {
        let steps_max = STEPS_MAX + STEPS_PER_BYTE * self.text.len() as u64;
        let limit = if self.meter.steps() > steps_max {
            format!("{steps_max} steps")
        } else if size_of_val(&*self.choices) + size_of_val(&*self.undo) > STACK_BYTES_MAX {
            format!("{} MiB", STACK_BYTES_MAX >> 20)
        } else {
            return self.meter.charge(1);
        };
        Err(argument_error(format!(
            "A regular expression exceeded the backtracking limit of {limit} on a string of {} bytes: \
             avoid repeated groups, or remove lookaround, backreferences and \\b",
            self.text.len()
        )))
    }

    /// Executes one instruction. None if it fails.
    fn execute(&mut self, Thread { address, position }: Thread) -> Result<Option<Thread>, Error> {
        let next = Thread { address: address + 1, position };
        let at = |position| Thread { position, ..next };
        let jump = |address| Thread { address, position };
        match self.program.instructions[address] {
            Instruction::Class(ref class) => return Ok(self.after(class, position).map(at)),
            Instruction::Run(ref class, quantifier) => {
                return Ok(self.scan(class, quantifier, next)?.map(at));
            }
            Instruction::Split(other) => self.push(jump(other), position),
            Instruction::Jump(target) => return Ok(Some(jump(target))),
            Instruction::Mark(mark) => self.set(mark, position),
            Instruction::AtMark(mark) => return Ok((self.registers[mark] == position).then_some(next)),
            Instruction::Capture { group, mark } => {
                self.set(2 * group, self.registers[mark]);
                self.set(2 * group + 1, position);
            }
            Instruction::Backreference(group, case) => {
                return Ok(self.backreference(group, case, position)?.map(at));
            }
            Instruction::Assert(assertion) => return Ok(self.holds(assertion, position)?.then_some(next)),
            Instruction::EnterLoop(counter) => self.set(counter, 0),
            Instruction::Loop { counter, quantifier, exit } => {
                let count = self.registers[counter];
                let was_empty = count > 0 && self.registers[counter + 1] == position;
                if was_empty || !quantifier.allows_more_than(count) {
                    return Ok(Some(jump(exit)));
                }
                if count >= quantifier.min as usize {
                    let (first, second) =
                        if quantifier.is_greedy { (next, jump(exit)) } else { (jump(exit), next) };
                    self.push(second, position);
                    return Ok(Some(first));
                }
            }
            Instruction::Iterate(counter) => {
                self.set(counter, self.registers[counter] + 1);
                self.set(counter + 1, position);
            }
            Instruction::StepBack => return Ok((position > 0).then(|| at(self.before(position)))),
            Instruction::Atomic(kind, address) => {
                let end = self.run(next)?;
                return Ok(match kind {
                    Atomic::Group => end.map(|position| Thread { address, position }),
                    Atomic::Lookaround => end.is_some().then_some(jump(address)),
                    Atomic::NegativeLookaround => end.is_none().then_some(jump(address)),
                });
            }
            Instruction::Accept | Instruction::Fail => return Ok(None),
        }
        Ok(Some(next))
    }

    fn push(&mut self, thread: Thread, position_min: usize) {
        self.choices.push(Choice { thread, position_min, undo_length: self.undo.len() });
    }

    /// Resumes the latest choice point above `base`.
    fn backtrack(&mut self, base: usize) -> Option<Thread> {
        let Choice { thread, position_min, undo_length } = self.choices.pop()?;
        for (register, value) in self.undo.drain(undo_length..).rev() {
            self.registers[register] = value;
        }
        if self.choices.len() == base {
            return None;
        }
        if thread.position > position_min {
            self.push(Thread { position: self.before(thread.position), ..thread }, position_min);
        }
        Some(thread)
    }

    fn set(&mut self, register: usize, value: usize) {
        // One entry per register and choice point is enough. Without this test `.*?` would fill the log.
        let recent = &self.undo[self.choices.last().map_or(0, |choice| choice.undo_length)..];
        if !recent.iter().rev().take(4).any(|entry| entry.0 == register) {
            self.undo.push((register, self.registers[register]));
        }
        self.registers[register] = value;
    }

    fn before(&self, position: usize) -> usize {
        self.text.floor_char_boundary(position - 1)
    }

    /// The position after the next character, if that is in the class.
    fn after(&self, class: &ClassUnicode, position: usize) -> Option<usize> {
        let next = self.text[position..].chars().next()?;
        contains(class, next).then_some(position + next.len_utf8())
    }

    /// Consumes as many characters as possible, and leaves a choice point for all shorter runs.
    fn scan(
        &mut self,
        class: &ClassUnicode,
        quantifier: Quantifier,
        next: Thread,
    ) -> Result<Option<usize>, Error> {
        let (mut count, mut shortest, mut longest) = (0, next.position, next.position);
        while quantifier.allows_more_than(count)
            && let Some(after) = self.after(class, longest)
        {
            self.meter.charge(1)?;
            (count, longest) = (count + 1, after);
            if count <= quantifier.min as usize {
                shortest = after;
            }
        }
        if longest > shortest {
            self.push(Thread { position: self.before(longest), ..next }, shortest);
        }
        Ok((count >= quantifier.min as usize).then_some(longest))
    }

    fn backreference(&mut self, group: usize, case: Case, position: usize) -> Result<Option<usize>, Error> {
        let Some(captured) = self.text.get(self.registers[2 * group]..self.registers[2 * group + 1]) else {
            return Ok(None);
        };
        let mut rest = self.text[position..].chars();
        for wanted in captured.chars() {
            self.meter.charge(1)?;
            if rest.next().map(|found| classes::fold(found, case)) != Some(classes::fold(wanted, case)) {
                return Ok(None);
            }
        }
        Ok(Some(self.text.len() - rest.as_str().len()))
    }

    fn holds(&mut self, assertion: Assertion, position: usize) -> Result<bool, Error> {
        let (before, after) = self.text.split_at(position);
        let splits_crlf =
            |ends| ends == Terminators::All && before.ends_with('\r') && after.starts_with('\n');
        Ok(match assertion {
            Assertion::Start => before.is_empty(),
            Assertion::End => after.is_empty(),
            Assertion::LineStart(ends) | Assertion::LineEnd(ends) | Assertion::LastLineEnd(ends)
                if splits_crlf(ends) =>
            {
                false
            }
            Assertion::LineStart(ends) => {
                !after.is_empty() && (before.is_empty() || before.ends_with(ends.characters()))
            }
            Assertion::LineEnd(ends) => after.is_empty() || after.starts_with(ends.characters()),
            Assertion::LastLineEnd(ends) => {
                after.strip_prefix(ends.characters()).unwrap_or(after).is_empty()
                    || (ends == Terminators::All && after == "\r\n")
            }
            Assertion::WordBoundary { is_negated, is_unicode: true } => {
                let is_word = regex_syntax::is_word_character;
                (before.ends_with(is_word) != after.starts_with(is_word)) != is_negated
            }
            Assertion::WordBoundary { is_negated, is_unicode: false } => {
                let through_next =
                    after.chars().next().map_or("", |next| &self.text[..position + next.len_utf8()]);
                (self.ends_in_word(before)? != self.ends_in_word(through_next)?) != is_negated
            }
        })
    }

    /// For `\b`, Java 17 counts letters and digits of all scripts, with their combining marks.
    fn ends_in_word(&mut self, text: &str) -> Result<bool, Error> {
        for last in text.chars().rev() {
            self.meter.charge(1)?;
            if last.is_ascii() {
                return Ok(last.is_ascii_alphanumeric() || text.ends_with('_'));
            }
            if !contains(&NONSPACING_MARK, last) {
                return Ok(contains(&LETTER_OR_DIGIT, last));
            }
        }
        Ok(false)
    }
}
