mod locks;
mod rules;
