package segment

const noFollow = 0 // masters do not run on Windows
