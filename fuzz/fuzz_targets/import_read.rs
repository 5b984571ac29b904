#![cfg_attr(fuzzing, no_main)]

kotoba_fuzz::program!(import_read);
