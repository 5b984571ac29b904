#![cfg_attr(fuzzing, no_main)]

kotoba_fuzz::program!(bolt_talk);
