//! The examples of commit `f32e9b9` that use API which those of release 0.1 do not. They are frozen: every later version
//! must compile and run them.

#[path = "../released/0.2/counter.rs"]
mod counter;
#[path = "../released/0.2/custom_state_machine.rs"]
mod custom_state_machine;

#[test]
fn the_counter_runs() {
    counter::main();
}
