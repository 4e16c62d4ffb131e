/** With these types the compiler infers what an action gets from the options of its command. */
declare module 'commander' {
  export * from '@commander-js/extra-typings';
}
